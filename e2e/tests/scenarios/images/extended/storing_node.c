// The mock node of everywhere/storing_node.pl in C, so that it can be linked against musl. It takes the same
// arguments, ignores the script's name, and knows only the defect `missing-sync`. It prints the macro BUILD.
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

// Each block has a page of its own, so that it rewrites no earlier block.
enum { PAGE = 4096, PORT = 26601, HOUR = 3600 };

static void must(int succeeded, const char *what) {
    if (succeeded) return;
    perror(what);
    exit(1);
}

static long hours_since(long start) {
    long seconds = time(NULL) - start;
    return (seconds + (seconds < 0 ? -HOUR : HOUR) / 2) / HOUR;
}

static void log_clock_steps(long start) {
    static long logged;
    long hours = hours_since(start);
    if (hours == logged) return;
    logged = hours;
    char since[24], own[24];
    sprintf(since, "%ld", start);
    sprintf(own, "%+ld", hours);
    if (fork() == 0) must(execl("/proc/self/exe", "child", since, own, (char *)NULL) == 0, "cannot start a child");
    wait(NULL);
}

static void read_request(int client, char *request, size_t room) {
    size_t size = 0;
    ssize_t more;
    request[0] = '\0';
    while (!strstr(request, "\r\n\r\n") && (more = read(client, request + size, room - size - 1)) > 0) {
        size += more;
        request[size] = '\0';
    }
}

int main(int count, char **words) {
    if (count != 3) return 2;
    if (strcmp(words[0], "child") == 0) {
        printf("clock: node %s h, child %+ld h\n", words[2], hours_since(atol(words[1])));
        return 0;
    }
    const int syncs = strcmp(words[2], "missing-sync") != 0;
    const long start = time(NULL);
    signal(SIGPIPE, SIG_IGN);
    dprintf(STDOUT_FILENO, "this is the build %s\n", BUILD);

    int store = open("data/blocks", O_RDWR | O_CREAT | O_APPEND, 0644);
    must(store >= 0, "cannot write");
    // A torn write can leave a part of the last block.
    long height = lseek(store, 0, SEEK_END) / PAGE;
    must(ftruncate(store, height * PAGE) == 0, "cannot write");
    // Even the faulty node makes the empty file durable, so that it loses only blocks.
    must((!syncs && height > 0) || fsync(store) == 0, "cannot sync");

    int server = socket(AF_INET, SOCK_STREAM, 0), yes = 1;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    setsockopt(server, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    must(bind(server, (struct sockaddr *)&address, sizeof address) == 0 && listen(server, 256) == 0, "cannot listen");
    for (int client; (client = accept(server, NULL, NULL)) >= 0; close(client)) {
        char request[PAGE], body[PAGE + 1] = "", id[64];
        long wanted;
        read_request(client, request, sizeof request);
        log_clock_steps(start);
        if (sscanf(request, "GET /add/%63[0-9]", id) == 1) {
            sprintf(body, "\"id-%s\"%*s\n", id, (int)(PAGE - strlen(id) - strlen("\"id-\"\n")), "");
            must(write(store, body, PAGE) == PAGE, "cannot write");
            must(!syncs || fsync(store) == 0, "cannot sync");
            height++;
        } else if (sscanf(request, "GET /block/%ld", &wanted) != 1) {
            sprintf(body, "%ld", height);
        } else if (wanted >= 1 && wanted <= height) {
            must(pread(store, body, PAGE, (wanted - 1) * PAGE) == PAGE, "cannot read");
        }
        const char *status = body[0] ? "200 OK" : "404 Not Found";
        dprintf(client, "HTTP/1.0 %s\r\nContent-Length: %zu\r\n\r\n%s", status, strlen(body), body);
    }
    must(0, "cannot accept");
}
