// Replaces every digit by a star.
#include <ctype.h>
#include <stdio.h>

int main(void) {
    static unsigned char text[1 << 16];
    for (size_t size; (size = fread(text, 1, sizeof text, stdin)) > 0;) {
        for (size_t at = 0; at < size; at++)
            if (isdigit(text[at])) text[at] = '*';
        fwrite(text, 1, size, stdout);
    }
}
