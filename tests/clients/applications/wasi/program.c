// Copies its input in upper case, and prints how WASI answers the calls that language runtimes make.
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <wasi/api.h>

static long long milliseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

int main(int count, char **arguments) {
    __wasi_filestat_t status;
    __wasi_timestamp_t resolution;
    char byte;

    printf("fstat %d\n", __wasi_fd_filestat_get(0, &status));
    printf("clock_getres %d\n", __wasi_clock_res_get(__WASI_CLOCKID_MONOTONIC, &resolution));
    printf("pread %d\n", pread(0, &byte, 1, 0) < 0 ? errno : 0);
    printf("lseek %d\n", lseek(0, 1, SEEK_SET) < 0 ? errno : 0);
    printf("isatty %d\n", isatty(1));
    printf("fopen %d\n", fopen("/etc/hostname", "r") ? 0 : errno);

    long long began = milliseconds();
    usleep(20000);
    printf("slept %d\n", milliseconds() - began >= 20);

    for (int place = 1; place < count; place++) puts(arguments[place]);
    puts(getenv("VAULTAIRE_KEY"));
    for (int letter; (letter = getchar()) != EOF;) putchar(toupper(letter));
    fputs("done\n", stderr);
}
