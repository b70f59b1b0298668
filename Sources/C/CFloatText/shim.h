// Floating-point numbers as Redis reads and prints them. This is C because INCRBYFLOAT computes in `long double`, which
// Swift lacks on arm64. All texts end with a NUL, which `length` does not count.

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

// Room for the digits of any long double.
#define FLOAT_TEXT_MAX_BYTES 5120

// Returns NaN unless the whole text is a double. Only a strict parse refuses empty text, spaces and overflow.
static inline double float_text_parse(const char *text, long length, bool strict) {
    char *end;
    errno = 0;
    double value = strtod(text, &end);
    bool is_odd = length == 0 || isspace((unsigned char)*text) || (errno == ERANGE && (isinf(value) || value == 0));
    return end != text + length || (strict && is_odd) ? NAN : value;
}

static inline bool float_text_is_long_double(const char *text, long length) {
    char *end;
    errno = 0;
    long double value = strtold(text, &end);
    bool is_odd = length == 0 || isspace((unsigned char)*text) || (errno == ERANGE && (isinf(value) || value == 0));
    return end == text + length && !is_odd && !isnan(value);
}

// Prints the sum of two long doubles without an exponent. Returns its length, or 0 if it is not finite.
static inline long float_text_add(const char *first, const char *second, void *output) {
    char *text = output;
    long double sum = strtold(first, NULL) + strtold(second, NULL);
    if (!isfinite(sum)) return 0;
    long length = snprintf(text, FLOAT_TEXT_MAX_BYTES, "%.17Lf", sum);
    while (text[length - 1] == '0') length--;
    if (text[length - 1] == '.') length--;
    if (length == 2 && text[0] == '-' && text[1] == '0') text[--length - 1] = '0';
    return length;
}

static inline long float_text_print(double value, void *output, long capacity) {
    return snprintf(output, capacity, "%.17g", value);
}
