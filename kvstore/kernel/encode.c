/* Encodes the record and the head of a put. mvcc/fast/batch.py has the model of each. */

#include "layout.h"

#define VARINT_BYTES_MAX 10

/* Takes `count` integers of Python, as int64. */
static bool take_numbers(PyObject *const *objects, uint64_t *numbers, int count) {
    for (int index = 0; index < count; index++) {
        long long number = PyLong_AsLongLong(objects[index]);
        if (number == -1 && PyErr_Occurred()) return false;
        numbers[index] = (uint64_t)number;
    }
    return true;
}

/* These write at `at`, and return the end of what they wrote. */
static uint8_t *put_field(uint8_t *at, uint8_t tag, uint64_t number) {
    for (*at++ = tag; number >= 0x80; number >>= 7) *at++ = (uint8_t)(number | 0x80);
    *at = (uint8_t)number;
    return at + 1;
}

static uint8_t *put_header(uint8_t *at, uint8_t kind, uint64_t main, uint64_t sub) {
    at[0] = kind;
    put_big64(at + 5, sub); /* of which `main` overwrites the high half */
    put_big64(at + 1, main);
    return at + HISTORY_BYTES;
}

static PyObject *joined(const Span *parts, int count) {
    size_t size = 0;
    for (int index = 0; index < count; index++) size += parts[index].size;
    PyObject *result = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)size);
    char *at = result ? PyBytes_AS_STRING(result) : NULL;
    for (int index = 0; at && index < count; at += parts[index++].size) {
        memcpy(at, parts[index].data, parts[index].size);
    }
    return result;
}

static Span between(const uint8_t *start, const uint8_t *end) {
    return (Span){start, (size_t)(end - start)};
}

static PyObject *encode_record(PyObject *Py_UNUSED(module), PyObject *const *arguments,
                               Py_ssize_t count) {
    enum { OLD_MAIN, OLD_SUB, CREATE, MAIN, VERSION, LEASE, NUMBERS };
    Span key, value;
    uint64_t numbers[NUMBERS];
    if (count != 2 + NUMBERS) return PyErr_Format(PyExc_TypeError, "wrong number of arguments");
    if (!to_span(arguments[0], &key) || !to_span(arguments[1], &value) ||
        !take_numbers(arguments + 2, numbers, NUMBERS)) {
        return NULL;
    }
    uint8_t own[HISTORY_BYTES + 6 * (1 + VARINT_BYTES_MAX)];
    uint8_t *at_key = put_header(own, LIVE, numbers[OLD_MAIN], numbers[OLD_SUB]);
    at_key = put_field(at_key, 0x0A, key.size);
    uint8_t *at_value = put_field(at_key, 0x10, numbers[CREATE]);
    at_value = put_field(put_field(at_value, 0x18, numbers[MAIN]), 0x20, numbers[VERSION]);
    if (value.size) at_value = put_field(at_value, 0x2A, value.size);
    uint8_t *end = numbers[LEASE] ? put_field(at_value, 0x30, numbers[LEASE]) : at_value;
    return joined((Span[]){between(own, at_key), key, between(at_key, at_value), value,
                           between(at_value, end)}, 5);
}

static PyObject *encode_head(PyObject *Py_UNUSED(module), PyObject *const *arguments,
                             Py_ssize_t count) {
    enum { MAIN, SUB, CREATE, VERSION, LEASE, BYTES_MAX, NUMBERS };
    Span key, record;
    uint64_t numbers[NUMBERS];
    if (count != 2 + NUMBERS) return PyErr_Format(PyExc_TypeError, "wrong number of arguments");
    if (!to_span(arguments[0], &key) || !to_span(arguments[1], &record) ||
        !take_numbers(arguments + 2, numbers, NUMBERS)) {
        return NULL;
    }
    if (record.size < HISTORY_BYTES) return PyErr_Format(PyExc_ValueError, "not a record");
    Span key_value = {record.data + HISTORY_BYTES, record.size - HISTORY_BYTES};
    bool is_long = record.data[0] == LIVE && HEAD_BYTES + key_value.size > numbers[BYTES_MAX];
    uint8_t own[HEAD_BYTES + 5 * (1 + VARINT_BYTES_MAX)];
    put_header(own, is_long ? ABRIDGED : record.data[0], numbers[MAIN], numbers[SUB]);
    for (int field = CREATE; field <= LEASE; field++) {
        put_big64(own + HISTORY_BYTES + 8 * (field - CREATE), numbers[field]);
    }
    if (!is_long) return joined((Span[]){{own, HEAD_BYTES}, key_value}, 2);
    uint8_t *at_key = put_field(own + HEAD_BYTES, 0x0A, key.size);
    uint8_t *end = put_field(at_key, 0x10, numbers[CREATE]);
    end = put_field(put_field(end, 0x18, numbers[MAIN]), 0x20, numbers[VERSION]);
    if (numbers[LEASE]) end = put_field(end, 0x30, numbers[LEASE]);
    return joined((Span[]){between(own, at_key), key, between(at_key, end)}, 3);
}

PyMethodDef encode_functions[] = {
    {"encode_record", (PyCFunction)(void (*)(void))encode_record, METH_FASTCALL, NULL},
    {"encode_head", (PyCFunction)(void (*)(void))encode_head, METH_FASTCALL, NULL},
    {0},
};
