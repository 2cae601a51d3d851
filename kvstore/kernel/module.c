/* The extension module `kvstore.kernel._native`. */

#include "kernel.h"

static PyMethodDef *const functions[] = {
    bulk_functions,
    commit_functions,
    encode_functions,
    lookup_functions,
    page_functions,
    slice_functions,
    select_functions,
    hash_functions,
};

static struct PyModuleDef definition = {
    .m_base = PyModuleDef_HEAD_INIT,
    .m_name = "kvstore.kernel._native",
    .m_size = -1,
};

PyMODINIT_FUNC PyInit__native(void) {
    if (!PageError) { /* a process can import a module more than once */
        crc32c_prepare();
        if (!guard_against_sigbus()) return NULL;
        PageError = PyErr_NewException("kvstore.kernel._native.PageError", NULL, NULL);
        if (!PageError) return NULL;
    }
    PyObject *module = PyModule_Create(&definition);
    if (module && PyModule_AddObjectRef(module, "PageError", PageError) < 0) Py_CLEAR(module);
    for (size_t index = 0; module && index < sizeof functions / sizeof *functions; index++) {
        if (PyModule_AddFunctions(module, functions[index]) < 0) Py_CLEAR(module);
    }
    return module;
}
