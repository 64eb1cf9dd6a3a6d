// Carries packets between two TUN devices, through a bottleneck in each direction.
//
// Usage: relay FD FD MBIT RTT_MS JITTER_MS BUFFER_MS IS_POLICER LOSS_PERCENT REORDERED_PERCENT
// A "0" on stdin cuts the link, and a "1" restores it. The relay ends when stdin closes.
#define _GNU_SOURCE
#include <poll.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { MTU = 1500, JITTER_PERIOD_MS = 200, REORDERING_DELAY_MS = 10, IDLE_MS = 1000 };

// All times are in milliseconds.
struct packet {
    struct packet *next;
    double due;
    ssize_t size;
    unsigned char data[MTU];
};

struct queue {
    struct packet *head, *tail;
};

struct direction {
    int from, to;
    double busy_until;
    struct queue in_order, late;
};

static double mbit, rtt, jitter, buffer, is_policer, loss, reordered;

static double clock_ms(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1e3 + time.tv_nsec / 1e6;
}

static double one_way_delay(double now) {
    static double delay, drawn;
    if (now >= drawn + JITTER_PERIOD_MS) {
        delay = (rtt + jitter * drand48()) / 2;
        drawn = now;
    }
    return delay;
}

static void push(struct queue *queue, const struct packet *packet) {
    struct packet *copy = malloc(sizeof *copy);
    if (!copy) abort();
    *copy = *packet;
    *(queue->head ? &queue->tail->next : &queue->head) = copy;
    queue->tail = copy;
}

static void receive(struct direction *direction, double now, int is_cut) {
    struct packet packet = {0};
    while ((packet.size = read(direction->from, packet.data, MTU)) > 0) {
        if (is_cut || direction->busy_until > now + buffer || drand48() * 100 < loss) continue;
        if (direction->busy_until < now) direction->busy_until = now;
        direction->busy_until += packet.size * 8 / (mbit * 1e3);
        int is_late = drand48() * 100 < reordered;
        double departure = is_policer ? now : direction->busy_until;
        packet.due = departure + one_way_delay(now) + is_late * REORDERING_DELAY_MS;
        push(is_late ? &direction->late : &direction->in_order, &packet);
    }
}

// Delivers the packets that are due, and lowers `wait` to the time until the next one.
static void deliver(struct queue *queue, int to, double now, double *wait) {
    while (queue->head && queue->head->due <= now) {
        struct packet *packet = queue->head;
        if (write(to, packet->data, packet->size) < 0) abort();
        queue->head = packet->next;
        free(packet);
    }
    if (queue->head && queue->head->due - now < *wait) *wait = queue->head->due - now;
}

int main(int count, char **arguments) {
    double *settings[] = {&mbit, &rtt, &jitter, &buffer, &is_policer, &loss, &reordered};
    if (count != 10) return 2;
    for (int i = 3; i < count; i++) *settings[i - 3] = atof(arguments[i]);
    int a = atoi(arguments[1]), b = atoi(arguments[2]);
    struct direction directions[] = {{.from = a, .to = b}, {.from = b, .to = a}};
    struct pollfd inputs[] = {{a, POLLIN, 0}, {b, POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
    char state = '1';
    srand48(1);
    for (double wait = IDLE_MS;;) {
        poll(inputs, 3, (int)wait + 1);
        if (inputs[2].revents && read(STDIN_FILENO, &state, 1) != 1) return 0;
        double now = clock_ms();
        wait = IDLE_MS;
        for (int i = 0; i < 2; i++) {
            struct direction *direction = &directions[i];
            if (inputs[i].revents) receive(direction, now, state == '0');
            deliver(&direction->in_order, direction->to, now, &wait);
            deliver(&direction->late, direction->to, now, &wait);
        }
    }
}
