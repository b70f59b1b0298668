// Stands for a thread that starts a TLS handshake while its process exits. LD_PRELOAD loads it into a command.
#include <openssl/ssl.h>
#include <stdlib.h>

// Destructors run after the handlers that `atexit` has registered.
__attribute__((destructor)) static void use_openssl(void) {
    if (SSL_CTX_new(TLS_client_method()) == NULL) abort();
}
