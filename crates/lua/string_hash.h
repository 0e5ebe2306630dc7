/* Makes Lua hash every byte of a string. lua.h includes this file as LUA_USER_H.
 *
 * Lua 5.1 hashes at most 32 bytes, so creating many strings that differ only in the others takes quadratic time. */

#ifdef lstring_c
#include <stdint.h>
#include <string.h>

/* Strings up to this length have the same hash as in Redis, so `pairs` returns them in the same order. */
#define BYTEWISE_MAX 128

/* Returns the distance between the bytes that Lua is to hash. A long string goes into the seed instead, a word at a time. */
static size_t prepare_hash(unsigned int *seed, const char *text, size_t length) {
    uint64_t hash = length, word;
    if (length <= BYTEWISE_MAX) return 1;
    for (size_t at = 0; at < length; at += sizeof word) {
        /* The last word may overlap the one before. */
        memcpy(&word, text + (at + sizeof word <= length ? at : length - sizeof word), sizeof word);
        hash = (hash ^ word) * 0x9e3779b97f4a7c15u;
        hash ^= hash >> 32;
    }
    *seed = (hash * 0x9e3779b97f4a7c15u) >> 32;
    return length;
}

/* lstring.c declares that distance as `step` in line 78, and reads it in line 80. With other lines, it would not compile. */
#define JOIN(a, b) a##b
#define STEP_IN(line) JOIN(STEP_IN_, line)
#define step STEP_IN(__LINE__)
#define STEP_IN_78 distance = prepare_hash(&h, str, l), unused
#define STEP_IN_80 distance
#endif
