// Converts a JPEG or PNG image to an upright JPEG whose longer side has at most as many pixels as the argument says.
// It needs the headers of stb (Debian: libstb-dev). A photo of 48 megapixels needs up to 1 GiB of memory.
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define STBI_ONLY_JPEG
#define STBI_ONLY_PNG
#define STB_IMAGE_IMPLEMENTATION
#include "stb_image.h"
#define STB_IMAGE_WRITE_IMPLEMENTATION
#include "stb_image_write.h"

enum { CHANNELS = 3, QUALITY = 85, SIDE_MAX = 4096, WHITE = 255 };
enum { FIRST_BUFFER_BYTES = 1 << 20, INPUT_BYTES_MAX = 64 << 20 };
enum { PNG_SIGNATURE_BYTES = 8, CHUNK_FRAME_BYTES = 12 };
enum { MARKER = 0xff, START_OF_IMAGE = 0xd8, START_OF_SCAN = 0xda, APP1 = 0xe1 };
enum { ORIENTATION_TAG = 0x0112, ENTRY_BYTES = 12, UPRIGHT = 1, ORIENTATION_MAX = 8 };

struct bytes {
    unsigned char *data;
    size_t size;
};

struct picture {
    int width, height;
    unsigned char *pixels;
};

static void fail(const char *why) {
    fprintf(stderr, "%s\n", why);
    exit(1);
}

// Standard input cannot seek, which stb does to skip metadata.
// The buffer grows in few steps, because the memory of former buffers counts against the limit.
static struct bytes read_input(void) {
    struct bytes input = {NULL, 0};

    for (size_t capacity = FIRST_BUFFER_BYTES;; capacity *= 8) {
        input.data = realloc(input.data, capacity);
        if (!input.data) fail("out of memory");

        input.size += fread(input.data + input.size, 1, capacity - input.size, stdin);
        if (input.size < capacity || capacity >= INPUT_BYTES_MAX) return input;
    }
}

// Returns 0 for a number outside the bytes, so that damaged metadata is ignored.
static size_t number_at(struct bytes from, size_t offset, size_t length, bool is_big_endian) {
    if (offset > from.size || length > from.size - offset) return 0;

    size_t number = 0;
    for (size_t place = 0; place < length; place++)
        number = number << 8 | from.data[offset + (is_big_endian ? place : length - 1 - place)];
    return number;
}

static struct bytes exif_of_png(struct bytes file) {
    size_t offset = PNG_SIGNATURE_BYTES;
    while (offset + CHUNK_FRAME_BYTES <= file.size) {
        size_t length = number_at(file, offset, 4, true);
        if (length > file.size - offset - CHUNK_FRAME_BYTES) break;

        if (memcmp(file.data + offset + 4, "eXIf", 4) == 0) return (struct bytes){file.data + offset + 8, length};
        offset += CHUNK_FRAME_BYTES + length;
    }
    return (struct bytes){NULL, 0};
}

static struct bytes exif_of_jpeg(struct bytes file) {
    size_t offset = 2;
    while (offset + 4 <= file.size && file.data[offset] == MARKER) {
        int kind = file.data[offset + 1];
        if (kind == MARKER) {
            offset++;  // Padding may precede a marker.
            continue;
        }

        size_t length = number_at(file, offset + 2, 2, true);
        if (kind == START_OF_SCAN || length > file.size - offset - 2) break;

        unsigned char *content = file.data + offset + 4;
        if (kind == APP1 && length >= 8 && memcmp(content, "Exif\0", 6) == 0) return (struct bytes){content + 6, length - 8};
        offset += 2 + length;
    }
    return (struct bytes){NULL, 0};
}

static int orientation_of(struct bytes file) {
    bool is_jpeg = number_at(file, 0, 2, true) == (MARKER << 8 | START_OF_IMAGE);
    struct bytes exif = is_jpeg ? exif_of_jpeg(file) : exif_of_png(file);
    bool is_big_endian = number_at(exif, 0, 1, true) == 'M';
    size_t directory = number_at(exif, 4, 4, is_big_endian);
    size_t entries = number_at(exif, directory, 2, is_big_endian);

    for (size_t index = 0; index < entries; index++) {
        size_t entry = directory + 2 + index * ENTRY_BYTES;
        if (number_at(exif, entry, 2, is_big_endian) != ORIENTATION_TAG) continue;

        size_t orientation = number_at(exif, entry + 8, 2, is_big_endian);
        if (orientation >= UPRIGHT && orientation <= ORIENTATION_MAX) return orientation;
    }
    return UPRIGHT;
}

// JPEG has no transparency, so transparent pixels are blended with white.
static struct picture decoded(struct bytes file) {
    struct picture picture;
    bool is_png = number_at(file, 1, 3, true) == ('P' << 16 | 'N' << 8 | 'G');
    picture.pixels = stbi_load_from_memory(file.data, file.size, &picture.width, &picture.height, NULL, CHANNELS + is_png);
    if (!picture.pixels) fail(stbi_failure_reason());
    if (!is_png) return picture;

    for (size_t index = 0; index < (size_t)picture.width * picture.height; index++) {
        unsigned char *from = picture.pixels + index * (CHANNELS + 1);
        int alpha = from[CHANNELS];
        for (int channel = 0; channel < CHANNELS; channel++)
            picture.pixels[index * CHANNELS + channel] = (from[channel] * alpha + WHITE * (WHITE - alpha)) / WHITE;
    }
    return picture;
}

static struct picture new_picture(int width, int height) {
    struct picture picture = {width, height, malloc((size_t)width * height * CHANNELS)};
    if (!picture.pixels) fail("out of memory");
    return picture;
}

static unsigned char *pixel(struct picture picture, int x, int y) {
    return picture.pixels + ((size_t)y * picture.width + x) * CHANNELS;
}

static int scaled(int length, int times, int by) {
    return (long long)length * times / by;
}

// Each pixel is the mean of those that it covers.
static struct picture shrunk(struct picture from, int side) {
    int longer = from.width > from.height ? from.width : from.height;
    if (side > longer) side = longer;
    struct picture to = new_picture(scaled(from.width, side, longer) ?: 1, scaled(from.height, side, longer) ?: 1);

    for (int y = 0; y < to.height; y++) {
        int top = scaled(y, from.height, to.height);
        int bottom = scaled(y + 1, from.height, to.height);

        for (int x = 0; x < to.width; x++) {
            int left = scaled(x, from.width, to.width);
            int right = scaled(x + 1, from.width, to.width);

            unsigned long long sums[CHANNELS] = {0};
            for (int row = top; row < bottom; row++)
                for (int column = left; column < right; column++)
                    for (int channel = 0; channel < CHANNELS; channel++)
                        sums[channel] += pixel(from, column, row)[channel];

            for (int channel = 0; channel < CHANNELS; channel++)
                pixel(to, x, y)[channel] = sums[channel] / ((bottom - top) * (right - left));
        }
    }
    return to;
}

// The eight orientations of EXIF are all combinations of two reflections and an exchange of the axes.
static struct picture upright(struct picture from, int orientation) {
    bool swaps_axes = orientation >= 5;
    bool reverses_columns = orientation == 2 || orientation == 3 || orientation == 7 || orientation == 8;
    bool reverses_rows = orientation == 3 || orientation == 4 || orientation == 6 || orientation == 7;
    struct picture to = swaps_axes ? new_picture(from.height, from.width) : new_picture(from.width, from.height);

    for (int y = 0; y < from.height; y++) {
        for (int x = 0; x < from.width; x++) {
            int column = reverses_columns ? from.width - 1 - x : x;
            int row = reverses_rows ? from.height - 1 - y : y;
            memcpy(swaps_axes ? pixel(to, row, column) : pixel(to, column, row), pixel(from, x, y), CHANNELS);
        }
    }
    return to;
}

static void put(void *file, void *bytes, int size) {
    fwrite(bytes, 1, size, file);
}

int main(int count, char **arguments) {
    int side = count == 2 ? atoi(arguments[1]) : 0;
    if (side < 1 || side > SIDE_MAX) fail("give the longer side in pixels, up to 4096");

    struct bytes file = read_input();
    struct picture large = decoded(file);
    struct picture small = shrunk(large, side);
    stbi_image_free(large.pixels);

    small = upright(small, orientation_of(file));
    return !stbi_write_jpg_to_func(put, stdout, small.width, small.height, CHANNELS, small.pixels, QUALITY);
}
