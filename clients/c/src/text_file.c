#include "text_file.h"

#include <errno.h>
#include <openssl/asn1.h>
#include <openssl/err.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Reads to the end of the file, or one byte beyond the limit, and leaves room for a terminator. NULL = see errno. */
static char *read_bytes(FILE *file, size_t max_bytes, size_t *count) {
    char *bytes = NULL;
    for (size_t wanted = 4096;; wanted *= 2) {
        if (wanted > max_bytes) wanted = max_bytes + 1;
        char *larger = realloc(bytes, wanted + 1);
        if (larger == NULL) break;
        bytes = larger;
        *count += fread(bytes + *count, 1, wanted - *count, file);
        if (ferror(file)) break;
        if (*count < wanted || *count > max_bytes) return bytes;
    }
    free(bytes);
    return NULL;
}

/* No text has a zero byte, but UTF-16 does. Without an output, OpenSSL only validates. */
static bool is_utf8_text(const char *bytes, size_t count) {
    int type = ASN1_mbstring_copy(NULL, (const unsigned char *)bytes, (int)count, MBSTRING_UTF8, B_ASN1_UTF8STRING);
    ERR_clear_error();
    return type > 0 && memchr(bytes, 0, count) == NULL;
}

char *text_file_read(const char *path, size_t max_bytes, char *error, size_t error_size) {
    static const char mark[] = "\xEF\xBB\xBF";
    size_t count = 0;
    FILE *file = fopen(path, "re");
    char *text = file != NULL ? read_bytes(file, max_bytes, &count) : NULL;
    int failure = errno;
    if (file != NULL) fclose(file);
    if (text == NULL) {
        snprintf(error, error_size, "%s: %s", path, strerror(failure));
    } else if (count > max_bytes) {
        snprintf(error, error_size, "%s: larger than %zu KiB", path, max_bytes >> 10);
    } else if (!is_utf8_text(text, count)) {
        snprintf(error, error_size, "%s: not UTF-8 text: save it as UTF-8", path);
    } else {
        text[count] = 0;
        if (strncmp(text, mark, strlen(mark)) == 0) memmove(text, text + strlen(mark), count + 1 - strlen(mark));
        return text;
    }
    free(text);
    return NULL;
}
