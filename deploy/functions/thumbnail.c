// Makes a JPEG of a JPEG or PNG, whose longer side has at most as many pixels as the argument says.
// It needs the headers of stb (Debian: libstb-dev), and ignores the orientation in EXIF.
#include <stdio.h>
#include <stdlib.h>

#define STBI_ONLY_JPEG
#define STBI_ONLY_PNG
#define STB_IMAGE_IMPLEMENTATION
#include "stb_image.h"
#define STB_IMAGE_WRITE_IMPLEMENTATION
#include "stb_image_write.h"

enum { CHANNELS = 3, QUALITY = 85, SIDE_MAX = 4096, INPUT_BYTES_MAX = 64 << 20 };

struct picture {
    int width, height;
    unsigned char *pixels;
};

static void fail(const char *why) {
    fprintf(stderr, "%s\n", why);
    exit(1);
}

static void put(void *file, void *bytes, int size) {
    fwrite(bytes, 1, size, file);
}

static int scaled(int length, int times, int by) {
    return (long long)length * times / by;
}

// Each pixel is the mean of those that it covers.
static void shrink(struct picture from, struct picture to) {
    for (int y = 0; y < to.height; y++) {
        int top = scaled(y, from.height, to.height), bottom = scaled(y + 1, from.height, to.height);
        for (int x = 0; x < to.width; x++) {
            int left = scaled(x, from.width, to.width), right = scaled(x + 1, from.width, to.width);
            unsigned long long sums[CHANNELS] = {0};
            for (int row = top; row < bottom; row++)
                for (int column = left; column < right; column++)
                    for (int channel = 0; channel < CHANNELS; channel++)
                        sums[channel] += from.pixels[(row * from.width + column) * CHANNELS + channel];
            for (int channel = 0; channel < CHANNELS; channel++)
                *to.pixels++ = sums[channel] / ((bottom - top) * (right - left));
        }
    }
}

int main(int count, char **arguments) {
    int side = count == 2 ? atoi(arguments[1]) : 0;
    if (side < 1 || side > SIDE_MAX) fail("give the longer side in pixels, up to 4096");

    // Standard input cannot seek, which stb does to skip what a camera has noted.
    unsigned char *file = malloc(INPUT_BYTES_MAX);
    if (!file) fail("out of memory");
    int size = fread(file, 1, INPUT_BYTES_MAX, stdin);
    struct picture large, small;
    large.pixels = stbi_load_from_memory(file, size, &large.width, &large.height, NULL, CHANNELS);
    if (!large.pixels) fail(stbi_failure_reason());

    int longer = large.width > large.height ? large.width : large.height;
    if (side > longer) side = longer;
    small.width = scaled(large.width, side, longer) ?: 1;
    small.height = scaled(large.height, side, longer) ?: 1;
    small.pixels = malloc(small.width * small.height * CHANNELS);
    if (!small.pixels) fail("out of memory");
    shrink(large, small);
    return !stbi_write_jpg_to_func(put, stdout, small.width, small.height, CHANNELS, small.pixels, QUALITY);
}
