// This program is the lower bound for a broker's CPU time in the produce and fetch benchmarks. It speaks just enough
// of the Kafka protocol for `moldau bench produce` and `moldau bench consume`, and makes only the system calls that
// every broker with Kafka's design needs:
//
//   - Produce: read the request, check the batch's CRC, set its offset, append it to a preallocated file, and respond.
//   - Fetch: read the request, send the response header, and pass the records to the socket with sendfile.
//
// It has one thread, keeps its index in memory, does not look at single records, and uses Kafka's default socket buffer
// sizes. It is not a broker: it recovers nothing, and it exits when a request is not what the load generator sends.
//
// Usage: minimal IPV4-ADDRESS PORT DIRECTORY

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <unistd.h>

#if defined(__x86_64__)
#include <nmmintrin.h>
#define crc8 _mm_crc32_u8
#define crc64 _mm_crc32_u64
#elif defined(__aarch64__)
#include <arm_acle.h>
#define crc8 __crc32cb
#define crc64 __crc32cd
#else
#error "the program needs the CRC instructions of amd64 or arm64"
#endif

enum { PRODUCE = 0, FETCH = 1, LIST_OFFSETS = 2, METADATA = 3, API_VERSIONS = 18, CREATE_TOPICS, DELETE_TOPICS };
enum { UNKNOWN_TOPIC = 3, UNSUPPORTED_VERSION = 35, TOPIC_EXISTS = 36 };
// These are byte positions in a record batch.
enum { BATCH_CRC = 17, BATCH_ATTRIBUTES = 21, BATCH_LAST_DELTA = 23, BATCH_HEADER = 61 };
enum {
    MAX_TOPICS = 16,
    MAX_PARTITIONS = 256,
    INPUT_SIZE = 1 << 20,
    OUTPUT_SIZE = 64 << 10,
    READ_AHEAD = 512, // A read takes at most this many bytes of the next request, which keeps the later move cheap.
    SOCKET_BUFFER = 100 << 10,
    PREALLOCATION = 16 << 20,
    CRC_BLOCK = 1024,
};

struct entry { int64_t offset, position; };

struct partition {
    int fd;
    int64_t end_offset, size, reserved;
    struct entry *index; // The index has an entry for each batch.
    size_t batches, capacity;
};

struct topic {
    char name[250]; // The name is empty if the slot is free.
    int count;
    struct partition partitions[MAX_PARTITIONS];
};

struct conn {
    int fd;
    int readable; // The socket may have unread bytes.
    size_t received, sent, queued;
    // This file range and then trailer zero bytes follow the queued output.
    int file, trailer;
    off_t position, end;
    uint8_t output[OUTPUT_SIZE], input[INPUT_SIZE];
};

static struct topic topics[MAX_TOPICS];
static const char *host;
static int port;

static void require(int ok, const char *what) {
    if (!ok) {
        fprintf(stderr, "minimal: %s failed (errno: %s)\n", what, strerror(errno));
        exit(1);
    }
}

// crc_shift[i][b] is the state of a CRC after CRC_BLOCK zero bytes, if its byte i was b and its other bytes were zero.
static uint32_t crc_shift[4][256];

static void init_crc(void) {
    for (int i = 0; i < 4; i++) {
        for (uint32_t b = 0; b < 256; b++) {
            uint32_t crc = b << 8 * i;
            for (int n = 0; n < CRC_BLOCK; n += 8) crc = crc64(crc, 0);
            crc_shift[i][b] = crc;
        }
    }
}

static uint32_t shift(uint32_t c) {
    return crc_shift[0][c & 255] ^ crc_shift[1][c >> 8 & 255] ^ crc_shift[2][c >> 16 & 255] ^ crc_shift[3][c >> 24];
}

static uint64_t word(const uint8_t *p) {
    uint64_t w;
    memcpy(&w, p, sizeof w);
    return w;
}

// crc32c processes three blocks at once, because the CRC instruction has a latency of three cycles.
static uint32_t crc32c(const uint8_t *p, size_t size) {
    uint64_t a = 0xffffffff;
    for (; size >= 3 * CRC_BLOCK; size -= 3 * CRC_BLOCK, p += 3 * CRC_BLOCK) {
        uint64_t b = 0, c = 0;
        for (int i = 0; i < CRC_BLOCK; i += 8) {
            a = crc64(a, word(p + i));
            b = crc64(b, word(p + CRC_BLOCK + i));
            c = crc64(c, word(p + 2 * CRC_BLOCK + i));
        }
        a = shift(shift(a) ^ b) ^ c;
    }
    for (; size >= 8; size -= 8, p += 8) a = crc64(a, word(p));
    for (; size > 0; size--) a = crc8(a, *p++);
    return ~a;
}

// load and store convert big-endian integers of the given size in bytes.
static int64_t load(const uint8_t *p, int size) {
    int64_t value = (int8_t)p[0];
    for (int i = 1; i < size; i++) value = value * 256 + p[i];
    return value;
}

static void store(uint8_t *p, int size, int64_t value) {
    for (int i = size - 1; i >= 0; i--, value >>= 8) p[i] = value;
}

// These cursors point into the current request and its response.
static uint8_t *in, *in_end, *out, *out_end;

static uint8_t *take(int64_t size) {
    require(size >= 0 && size <= in_end - in, "decoding a request");
    in += size;
    return in - size;
}

static int64_t get(int size) { return load(take(size), size); }

static void skip_string(void) {
    int64_t size = get(2);
    if (size > 0) take(size);
}

static void put(int size, int64_t value) {
    require(size <= out_end - out, "encoding a response");
    store(out, size, value);
    out += size;
}

static void put_bytes(const char *s) {
    for (; *s; s++) put(1, *s);
}

static void put_string(const char *s) {
    put(2, strlen(s));
    put_bytes(s);
}

// echo copies an integer from the request to the response, and returns it.
static int64_t echo(int size) {
    int64_t value = get(size);
    put(size, value);
    return value;
}

// get_name returns the next size bytes of the request as a string. The result is valid until the next call.
static const char *get_name(int64_t size) {
    static char name[sizeof topics[0].name];
    require(size > 0 && size < (int64_t)sizeof name, "decoding a topic name");
    memcpy(name, take(size), size);
    name[size] = 0;
    return name;
}

static struct topic *find_topic(const char *name) {
    for (struct topic *t = topics; t < topics + MAX_TOPICS; t++) {
        if (strcmp(t->name, name) == 0) return t;
    }
    return NULL;
}

// echo_topic copies the name of a request's only topic to the response, and returns the name.
static const char *echo_topic(void) {
    require(echo(4) == 1, "expecting one topic");
    const char *name = get_name(get(2));
    put_string(name);
    return name;
}

static struct partition *echo_partition(struct topic *t) {
    int64_t index = echo(4);
    require(t && index >= 0 && index < t->count, "finding a partition");
    return &t->partitions[index];
}

static void append(struct partition *p, uint8_t *batch, int64_t size) {
    require(size >= BATCH_HEADER, "checking the size of a batch");
    uint32_t crc = crc32c(batch + BATCH_ATTRIBUTES, size - BATCH_ATTRIBUTES);
    require(crc == (uint32_t)load(batch + BATCH_CRC, 4), "checking the CRC of a batch");
    store(batch, 8, p->end_offset);
    if (p->size + size > p->reserved) {
        require(fallocate(p->fd, FALLOC_FL_KEEP_SIZE, p->reserved, PREALLOCATION) == 0, "fallocate");
        p->reserved += PREALLOCATION;
    }
    require(pwrite(p->fd, batch, size, p->size) == size, "pwrite");
    if (p->batches == p->capacity) {
        p->capacity = 2 * p->capacity + 1024;
        p->index = realloc(p->index, p->capacity * sizeof *p->index);
        require(p->index != NULL, "realloc");
    }
    p->index[p->batches++] = (struct entry){p->end_offset, p->size};
    p->end_offset += load(batch + BATCH_LAST_DELTA, 4) + 1;
    p->size += size;
}

// produce handles version 3.
static void produce(void) {
    skip_string(); // transactional ID
    take(2 + 4);   // acks, timeout
    struct topic *t = find_topic(echo_topic());
    for (int64_t n = echo(4); n > 0; n--) {
        struct partition *p = echo_partition(t);
        put(2, 0);
        put(8, p->end_offset);
        put(8, -1); // log append time
        int64_t size = get(4);
        append(p, take(size), size);
    }
    put(4, 0); // throttle time
}

// position_of returns the position of the first batch that starts at or after an offset.
static int64_t position_of(struct partition *p, int64_t offset) {
    size_t low = 0, high = p->batches;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (p->index[middle].offset < offset) low = middle + 1;
        else high = middle;
    }
    return low < p->batches ? p->index[low].position : p->size;
}

// fetch handles version 12, for one partition. Like a broker, it may end the response within a batch. Version 12 is the
// first whose response has bytes after the records, which cost every broker another write.
static void fetch(struct conn *c) {
    echo(1);                         // tagged fields of the header
    take(4 + 4 + 4 + 4 + 1 + 4 + 4); // replica ID, maximum wait, minimum and maximum bytes, isolation level, session
    put(4, 0);                       // throttle time
    put(2, 0);
    put(4, 0); // session ID
    // A compact array or string starts with its length plus one.
    require(echo(1) == 2, "expecting one topic");
    const char *name = get_name(echo(1) - 1);
    put_bytes(name);
    require(echo(1) == 2, "expecting one partition");
    struct partition *p = echo_partition(find_topic(name));
    take(4); // leader epoch
    c->file = p->fd;
    c->position = position_of(p, get(8));
    take(4 + 8); // last fetched epoch, log start offset
    c->end = c->position + get(4);
    if (c->end > p->size) c->end = p->size;
    c->trailer = 3; // The partition, the topic and the response each end with an empty list of tagged fields.
    put(2, 0);
    put(8, p->end_offset); // high watermark
    put(8, p->end_offset); // last stable offset
    put(8, 0);             // log start offset
    put(1, 0);             // aborted transactions
    put(4, -1);            // preferred read replica
    uint64_t length = c->end - c->position + 1;
    for (; length >= 0x80; length >>= 7) put(1, length | 0x80);
    put(1, length);
}

// list_offsets handles version 1.
static void list_offsets(void) {
    take(4); // replica ID
    struct topic *t = find_topic(echo_topic());
    for (int64_t n = echo(4); n > 0; n--) {
        struct partition *p = echo_partition(t);
        put(2, 0);
        put(8, -1);                               // timestamp
        put(8, get(8) == -1 ? p->end_offset : 0); // The timestamp -1 asks for the end of the log.
    }
}

// metadata handles version 2. The only broker has the ID 0.
static void metadata(void) {
    put(4, 1);
    put(4, 0);
    put_string(host);
    put(4, port);
    put(2, -1);            // rack
    put_string("minimal"); // cluster ID
    put(4, 0);             // controller
    int64_t n = get(4);
    put(4, n > 0 ? n : 0);
    for (; n > 0; n--) {
        const char *name = get_name(get(2));
        struct topic *t = find_topic(name);
        put(2, t ? 0 : UNKNOWN_TOPIC);
        put_string(name);
        put(1, 0); // internal
        put(4, t ? t->count : 0);
        for (int i = 0; t && i < t->count; i++) {
            put(2, 0);
            put(4, i);
            put(4, 0);         // leader
            put(8, 1LL << 32); // one replica
            put(8, 1LL << 32); // one in-sync replica
        }
    }
}

static const char *file_name(struct topic *t, int partition) {
    static char name[sizeof t->name + 16];
    snprintf(name, sizeof name, "%s-%d.log", t->name, partition);
    return name;
}

// create_topic handles version 0 of CreateTopics.
static void create_topic(void) {
    const char *name = echo_topic();
    if (find_topic(name)) {
        put(2, TOPIC_EXISTS);
        return;
    }
    struct topic *t = find_topic("");
    int64_t count = get(4);
    require(t && count > 0 && count <= MAX_PARTITIONS, "creating a topic");
    strcpy(t->name, name);
    t->count = count;
    for (int i = 0; i < count; i++) {
        t->partitions[i] = (struct partition){.fd = open(file_name(t, i), O_RDWR | O_CREAT | O_TRUNC, 0600)};
        require(t->partitions[i].fd >= 0, "open");
    }
    put(2, 0);
}

// delete_topic handles version 0 of DeleteTopics.
static void delete_topic(void) {
    struct topic *t = find_topic(echo_topic());
    put(2, t ? 0 : UNKNOWN_TOPIC);
    if (!t) return;
    for (int i = 0; i < t->count; i++) {
        close(t->partitions[i].fd);
        unlink(file_name(t, i));
        free(t->partitions[i].index);
    }
    t->name[0] = 0;
}

static void api_versions(int version) {
    static const int apis[][2] = {
        {PRODUCE, 3}, {FETCH, 12}, {LIST_OFFSETS, 1}, {METADATA, 2}, {API_VERSIONS, 0}, {CREATE_TOPICS, 0},
        {DELETE_TOPICS, 0},
    };
    int count = sizeof apis / sizeof apis[0];
    put(2, version == 0 ? 0 : UNSUPPORTED_VERSION);
    put(4, count);
    for (int i = 0; i < count; i++) {
        put(2, apis[i][0]);
        put(2, apis[i][1]);
        put(2, apis[i][1]);
    }
}

// handle handles the request at the start of the input, and queues its response.
static void handle(struct conn *c, size_t size) {
    in = c->input + 4;
    in_end = c->input + size;
    uint8_t *start = c->output + c->queued;
    out = start;
    out_end = c->output + OUTPUT_SIZE;
    put(4, 0); // The size is set below.
    int key = get(2);
    int version = get(2);
    echo(4);       // correlation ID
    skip_string(); // client ID
    switch (key) {
    case PRODUCE: produce(); break;
    case FETCH: fetch(c); break;
    case LIST_OFFSETS: list_offsets(); break;
    case METADATA: metadata(); break;
    case API_VERSIONS: api_versions(version); break;
    case CREATE_TOPICS: create_topic(); break;
    case DELETE_TOPICS: delete_topic(); break;
    default: require(0, "expecting a supported request");
    }
    store(start, 4, out - start - 4 + c->end - c->position + c->trailer);
    c->queued = out - c->output;
}

enum status { DONE, BLOCKED, CLOSED };

static enum status flush(struct conn *c) {
    while (c->sent < c->queued) {
        ssize_t n = send(c->fd, c->output + c->sent, c->queued - c->sent, c->position < c->end ? MSG_MORE : 0);
        if (n < 0) return errno == EAGAIN ? BLOCKED : CLOSED;
        c->sent += n;
    }
    c->sent = c->queued = 0;
    while (c->position < c->end) {
        ssize_t n = sendfile(c->fd, c->file, &c->position, c->end - c->position);
        if (n <= 0) return n < 0 && errno == EAGAIN ? BLOCKED : CLOSED;
    }
    while (c->trailer > 0) {
        ssize_t n = send(c->fd, "\0\0\0", c->trailer, 0);
        if (n < 0) return errno == EAGAIN ? BLOCKED : CLOSED;
        c->trailer -= n;
    }
    return DONE;
}

// serve handles the available requests of a connection, and sends the responses to pipelined requests together.
static enum status serve(struct conn *c) {
    for (;;) {
        if (c->trailer > 0) {
            enum status status = flush(c);
            if (status != DONE) return status;
        }
        size_t size = c->received < 4 ? 4 : 4 + (size_t)(uint32_t)load(c->input, 4);
        require(size + READ_AHEAD <= INPUT_SIZE, "checking the size of a request");
        if (c->received >= size) {
            handle(c, size);
            c->received -= size;
            memmove(c->input, c->input + size, c->received);
            continue;
        }
        if (!c->readable) return flush(c);
        size_t want = size + READ_AHEAD - c->received;
        ssize_t n = read(c->fd, c->input + c->received, want);
        if (n == 0 || (n < 0 && errno != EAGAIN)) return CLOSED;
        c->readable = n == (ssize_t)want;
        if (n > 0) c->received += n;
    }
}

static void set_option(int fd, int level, int name, int value) {
    require(setsockopt(fd, level, name, &value, sizeof value) == 0, "setsockopt");
}

static void accept_conn(int poller, int listener) {
    struct conn *c = calloc(1, sizeof *c);
    require(c != NULL, "calloc");
    c->fd = accept4(listener, NULL, NULL, SOCK_NONBLOCK);
    require(c->fd >= 0, "accept");
    set_option(c->fd, IPPROTO_TCP, TCP_NODELAY, 1);
    set_option(c->fd, SOL_SOCKET, SO_SNDBUF, SOCKET_BUFFER);
    set_option(c->fd, SOL_SOCKET, SO_RCVBUF, SOCKET_BUFFER);
    struct epoll_event event = {EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, {.ptr = c}};
    require(epoll_ctl(poller, EPOLL_CTL_ADD, c->fd, &event) == 0, "epoll_ctl");
}

int main(int argc, char **argv) {
    require(argc == 4 && chdir(argv[3]) == 0, "parsing the arguments IPV4-ADDRESS PORT DIRECTORY");
    host = argv[1];
    port = atoi(argv[2]);
    signal(SIGPIPE, SIG_IGN);
    init_crc();

    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {inet_addr(host)}};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    set_option(listener, SOL_SOCKET, SO_REUSEADDR, 1);
    require(bind(listener, (struct sockaddr *)&address, sizeof address) == 0, "bind");
    require(listen(listener, 1024) == 0, "listen");
    int poller = epoll_create1(0);
    struct epoll_event events[128] = {{EPOLLIN, {.ptr = NULL}}};
    require(epoll_ctl(poller, EPOLL_CTL_ADD, listener, events) == 0, "epoll_ctl");
    for (;;) {
        int n = epoll_wait(poller, events, sizeof events / sizeof events[0], -1);
        require(n >= 0 || errno == EINTR, "epoll_wait");
        for (int i = 0; i < n; i++) {
            struct conn *c = events[i].data.ptr;
            if (!c) {
                accept_conn(poller, listener);
                continue;
            }
            if (events[i].events & EPOLLIN) c->readable = 1;
            if (events[i].events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR) || serve(c) == CLOSED) {
                close(c->fd);
                free(c);
            }
        }
    }
}
