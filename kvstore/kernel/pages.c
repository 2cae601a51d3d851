/* Single pages and checksums, for the parts of the backend that are written in Python. */

#include "kernel.h"

typedef struct {
    Call call;
    uint64_t number;
    uint8_t *copy;
} OnePage;

static void read_one(void *argument) {
    OnePage *one = argument;
    one->call.page = one->number;
    read_page(&one->call, one->number, one->copy);
}

static PyObject *page(PyObject *Py_UNUSED(module), PyObject *const *arguments, Py_ssize_t count) {
    if (count != 2) return PyErr_Format(PyExc_TypeError, "page() takes a file and a number");
    /* Keep the GIL: passing it on would cost more than the page. */
    OnePage one = {.call.needs_gil = true, .number = PyLong_AsUnsignedLongLong(arguments[1])};
    if (PyErr_Occurred() || !call_open(&one.call, arguments[0])) return call_close(&one.call, NULL);
    PyObject *copy = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)one.call.page_bytes);
    if (copy) {
        one.copy = (uint8_t *)PyBytes_AS_STRING(copy);
        if (!call_run(&one.call, read_one, &one)) Py_CLEAR(copy);
    }
    return call_close(&one.call, copy);
}

static PyObject *checksums(PyObject *Py_UNUSED(module), PyObject *arguments) {
    unsigned int crc;
    Span data;
    if (!PyArg_ParseTuple(arguments, "IO&", &crc, to_span, &data)) return NULL;
    return Py_BuildValue("II", crc32c(crc, data.data, data.size),
                         crc32c_portable(crc, data.data, data.size));
}

PyMethodDef page_functions[] = {
    {"page", (PyCFunction)(void (*)(void))page, METH_FASTCALL, NULL},
    {"checksums", checksums, METH_VARARGS, NULL},
    {0},
};
