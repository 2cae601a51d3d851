/* Preloaded, this reports pages of 16 KiB to LMDB and to Python's mmap. Others, which align
   their own memory by the answer, get the true size. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <string.h>
#include <unistd.h>

extern long __sysconf(int name);

static int is_deceived(void *code) {
    Dl_info library;
    if (!dladdr(code, &library))
        return 0;
    const char *path = library.dli_fname;
    return strstr(path, "/lmdb/") || strstr(path, "/mmap.");
}

long sysconf(int name) {
    int is_large = name == _SC_PAGESIZE && is_deceived(__builtin_return_address(0));
    return is_large ? 16 * 1024 : __sysconf(name);
}
