/* One call from Python: its verified pages, its memory, its output and its failure. */

#include "kernel.h"

#include <signal.h>

PyObject *PageError;

int to_span(PyObject *object, void *span) {
    char *data;
    Py_ssize_t size;
    if (PyBytes_AsStringAndSize(object, &data, &size) < 0) return 0;
    *(Span *)span = (Span){(const uint8_t *)data, (size_t)size};
    return 1;
}

int to_end(PyObject *object, void *span) {
    *(Span *)span = (Span){NULL, 0};
    return object == Py_None || to_span(object, span);
}

/* --- failures */

void fail(Call *call, Cause cause) {
    call->cause = cause;
    siglongjmp(call->escape, 1);
}

/* A mapped page that is unreadable, or beyond the end of a cut file, raises SIGBUS. */
static _Thread_local Call *volatile copying;
static struct sigaction former_action;

static void on_sigbus(int number) {
    Call *call = copying;
    if (call) {
        copying = NULL;
        fail(call, UNREADABLE);
    }
    sigaction(number, &former_action, NULL);
    raise(number);
}

bool guard_against_sigbus(void) {
    /* With SA_NODEFER no mask has to be restored, which would cost each call a system call. */
    struct sigaction action = {.sa_handler = on_sigbus, .sa_flags = SA_NODEFER};
    sigemptyset(&action.sa_mask);
    if (sigaction(SIGBUS, &action, &former_action) == 0) return true;
    PyErr_SetFromErrno(PyExc_OSError);
    return false;
}

/* --- pages */

void copy_page(Call *call, uint64_t number, uint8_t *copy) {
    if (number >= call->pages) fail(call, MALFORMED); /* of the page that refers to it */
    call->page = number;
    call->work += PAGE_WORK;
    copying = call;
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    memcpy(copy, (const uint8_t *)call->map.buf + number * call->page_bytes, call->page_bytes);
    __atomic_signal_fence(__ATOMIC_SEQ_CST);
    copying = NULL;
}

void read_page_ahead(Call *call, uint64_t number, uint8_t *copy, uint64_t next) {
    copy_page(call, number, copy);
    const uint8_t *map = call->map.buf;
    const uint8_t *ahead = next && next < call->pages ? map + next * call->page_bytes : copy;
    uint32_t sum = checksum_of(call, number);
    if (crc32c_ahead(0, copy, call->page_bytes, ahead) != sum) fail(call, WRONG_CHECKSUM);
}

void read_page(Call *call, uint64_t number, uint8_t *copy) {
    read_page_ahead(call, number, copy, 0);
}

/* --- memory */

struct Block {
    Block *next;
    max_align_t data[];
};

void *allocate(Call *call, size_t size) {
    Block *block = malloc(sizeof(Block) + size);
    if (!block) fail(call, NO_MEMORY);
    block->next = call->blocks;
    call->blocks = block;
    return block->data;
}

uint8_t *extend_output(Call *call, size_t size) {
    Buffer *output = &call->output;
    if (!output->data || size > output->capacity - output->size) {
        size_t needed = output->size + size;
        /* Most outputs are either short or a full slice, and `realloc` may copy. */
        size_t slice_bytes = Py_MAX(call->expected_bytes, SLICE_BYTES);
        size_t capacity = needed <= 16384 ? 16384 : needed + slice_bytes;
        uint8_t *data = realloc(output->data, capacity);
        if (!data) fail(call, NO_MEMORY);
        output->data = data;
        output->capacity = capacity;
    }
    output->size += size;
    return output->data + output->size - size;
}

/* In the output, an item is its size and then its bytes. */
#define NO_ITEM SIZE_MAX

uint8_t *add_item(Call *call, size_t size) {
    uint8_t *item = extend_output(call, sizeof size + (size == NO_ITEM ? 0 : size));
    memcpy(item, &size, sizeof size);
    call->items++;
    return item + sizeof size;
}

void add_span(Call *call, Span item) { memcpy(add_item(call, item.size), item.data, item.size); }

void add_none(Call *call) { add_item(call, NO_ITEM); }

PyObject *list_items(const Call *call, size_t first, size_t stride) {
    PyObject *list = PyList_New((Py_ssize_t)((call->items + stride - 1 - first) / stride));
    const char *at = (const char *)call->output.data;
    Py_ssize_t filled = 0;
    for (size_t index = 0, wanted = first; list && index < call->items; index++) {
        size_t size;
        memcpy(&size, at, sizeof size);
        at += sizeof size;
        if (index == wanted) {
            PyObject *item = size == NO_ITEM ? Py_NewRef(Py_None)
                                             : PyBytes_FromStringAndSize(at, (Py_ssize_t)size);
            if (item) PyList_SET_ITEM(list, filled++, item);
            else Py_CLEAR(list);
            wanted += stride;
        }
        if (size != NO_ITEM) at += size;
    }
    return list;
}

/* --- the call */

bool call_open(Call *call, PyObject *file) {
    if (!PyTuple_Check(file) || PyTuple_GET_SIZE(file) != 3) {
        PyErr_SetString(PyExc_TypeError, "a file is a map, its checksums and the size of a page");
        return false;
    }
    call->page_bytes = PyLong_AsSize_t(PyTuple_GET_ITEM(file, 2));
    if (call->page_bytes < 512 || call->page_bytes > PAGE_BYTES_MAX) {
        if (!PyErr_Occurred()) PyErr_SetString(PyExc_ValueError, "not the size of a page");
        return false;
    }
    /* While a buffer is exported, its owner can neither free nor resize it. */
    if (PyObject_GetBuffer(PyTuple_GET_ITEM(file, 0), &call->map, PyBUF_SIMPLE) < 0) return false;
    if (PyObject_GetBuffer(PyTuple_GET_ITEM(file, 1), &call->sums, PyBUF_SIMPLE) < 0) return false;
    call->pages = Py_MIN((size_t)call->map.len / call->page_bytes, (size_t)call->sums.len / 4);
    return true;
}

static __attribute__((noinline)) void attempt(Call *call, void (*work)(void *), void *argument) {
    if (!sigsetjmp(call->escape, 0)) work(argument);
}

bool call_run(Call *call, void (*work)(void *), void *argument) {
    PyThreadState *thread = call->needs_gil ? NULL : PyEval_SaveThread();
    attempt(call, work, argument);
    if (thread) PyEval_RestoreThread(thread);
    if (call->cause == NO_MEMORY) {
        PyErr_NoMemory();
    } else if (call->cause) {
        PyObject *arguments = Py_BuildValue("iK", (int)call->cause, (unsigned long long)call->page);
        if (arguments) PyErr_SetObject(PageError, arguments);
        Py_XDECREF(arguments);
    }
    return !call->cause;
}

PyObject *call_close(Call *call, PyObject *result) {
    for (Block *block = call->blocks, *next; block; block = next) {
        next = block->next;
        free(block);
    }
    free(call->output.data);
    PyBuffer_Release(&call->map);
    PyBuffer_Release(&call->sums);
    return result;
}
