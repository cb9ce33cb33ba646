// Replaces the name server. Every name resolves to the IP address in the file in RESOLVER_FILE. If
// the file contains "fail", lookups fail. While it contains "hang", they do not return. With "lose",
// the first three lookups of the process never return, and the others find 127.0.0.1.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (hints && hints->ai_flags & AI_NUMERICHOST) return real(name, service, hints, found);
    char answer[64] = "hang";
    while (1) {
        FILE *file = fopen(getenv("RESOLVER_FILE"), "r");
        if (!file) return EAI_SYSTEM;
        // The file is empty for a moment while a test writes it.
        if (fscanf(file, "%63s", answer) != 1) strcpy(answer, "hang");
        fclose(file);
        if (strcmp(answer, "hang") != 0) break;
        usleep(20000);
    }
    if (strcmp(answer, "fail") == 0) return EAI_AGAIN;
    if (strcmp(answer, "lose") == 0) {
        static _Atomic int lookups;
        if (lookups++ < 3) while (1) pause();
        strcpy(answer, "127.0.0.1");
    }
    return real(answer, service, hints, found);
}
