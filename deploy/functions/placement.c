// Sends what has 1 MiB or more and has rested for a month to the tier that stores it for least, and brings it back
// when it is read. Nothing below keep/ leaves.
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

// Quotes within a key are escaped, so no key can pass for a field.
static char *after(char *line, const char *field) {
    return strstr(line, field) + strlen(field);
}

// Of `"cold":4,"hot":23}`.
static const char *cheapest(char *prices) {
    const char *best = "";
    for (long long least = LLONG_MAX; *prices == '"'; prices++) {
        char *name = prices + 1, *end = strchr(name, '"');
        *end = 0;
        long long price = strtoll(end + 2, &prices, 10);
        if (price < least) least = price, best = name;
    }
    return best;
}

int main(void) {
    char *line = NULL;
    for (size_t room = 0; getline(&line, &room, stdin) > 0;) {
        int leaves = atoll(after(line, "\"size_bytes\":")) >= 1 << 20 && atoi(after(line, "\"idle_days\":")) >= 30
            && !strstr(line, "\"key\":\"keep/");
        puts(leaves ? cheapest(after(line, "\"month_nano_usd\":{")) : strtok(after(line, "\"hot_tier\":\""), "\""));
    }
}
