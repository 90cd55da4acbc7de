// Preloaded into qemu, so that the emulated server can restart in place without a binfmt_misc handler.
//
// The server executes /proc/self/exe, which qemu replaces with the program path on its command line. The kernel cannot
// execute an arm64 file, so that path must be the wrapper script. qemu gets the real program as an open file instead,
// the way binfmt_misc would pass it.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/auxv.h>

unsigned long getauxval(unsigned long type) {
    if (type == AT_EXECFD) {
        return open(getenv("EMULATED_PROGRAM"), O_RDONLY | O_CLOEXEC);
    }

    unsigned long (*original)(unsigned long) = dlsym(RTLD_NEXT, "getauxval");
    return original(type);
}
