// A program that writes lines and never reads, as log shippers do: never_reads HOST PORT
//
// It publishes without confirms and looks at nothing that the broker sends. When
// a write fails, it connects again and repeats that line. The broker is stopped
// and started again meanwhile. In the end it counts the lines that it believes
// written and that did not arrive.
#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

// A line a millisecond is written. The broker needs a moment to cut a client off
// that goes on after connection.close: RabbitMQ 3.10 loses up to ten lines.
enum { MOST = 60000, BEFORE = 200, AFTER = 200, TOLERATED = 50 };

static const char *host;
static int port;
static amqp_bytes_t queue;

static void die(const char *what) {
  fprintf(stderr, "%s\n", what);
  exit(1);
}

static void pause_ms(int ms) {
  struct timespec pause = {ms / 1000, ms % 1000 * 1000000L};
  nanosleep(&pause, NULL);
}

static amqp_connection_state_t try_connect(void) {
  amqp_connection_state_t conn = amqp_new_connection();
  struct timeval patience = {5, 0};
  if (amqp_socket_open_noblock(amqp_tcp_socket_new(conn), host, port, &patience) == AMQP_STATUS_OK &&
      amqp_login(conn, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest").reply_type == AMQP_RESPONSE_NORMAL &&
      amqp_channel_open(conn, 1) && amqp_queue_declare(conn, 1, queue, 0, 1, 0, 0, amqp_empty_table))
    return conn;
  amqp_destroy_connection(conn);
  return NULL;
}

static amqp_connection_state_t connect_again(void) {
  for (int tries = 0; tries < 600; tries++) {
    amqp_connection_state_t conn = try_connect();
    if (conn) return conn;
    pause_ms(100);
  }
  die("the broker did not come back");
  return NULL;
}

int main(int argc, char **argv) {
  static char arrived[MOST];
  if (argc != 3) return 2;
  host = argv[1];
  port = atoi(argv[2]);
  queue = amqp_cstring_bytes("clients.never-reads");
  signal(SIGPIPE, SIG_IGN);

  amqp_connection_state_t conn = connect_again();
  amqp_queue_purge(conn, 1, queue);
  amqp_basic_properties_t persistent;
  memset(&persistent, 0, sizeof persistent);
  persistent._flags = AMQP_BASIC_DELIVERY_MODE_FLAG;
  persistent.delivery_mode = 2;
  int lines = 0, last = MOST, failed = 0;
  while (lines < last) {
    amqp_bytes_t line = {sizeof lines, &lines};
    if (amqp_basic_publish(conn, 1, amqp_empty_bytes, queue, 0, 0, &persistent, line) == AMQP_STATUS_OK) {
      if (++lines == BEFORE) {
        puts("writing"); // now the broker may be stopped
        fflush(stdout);
      }
      pause_ms(1);
      continue;
    }
    failed++;
    amqp_destroy_connection(conn);
    conn = connect_again();
    last = lines + AFTER;
  }
  if (!failed) die("no write ever failed");

  amqp_connection_close(conn, AMQP_REPLY_SUCCESS);
  amqp_destroy_connection(conn);
  conn = connect_again();
  amqp_basic_consume(conn, 1, queue, amqp_empty_bytes, 0, 1, 0, amqp_empty_table);
  for (int line = -1; line != lines - 1;) {
    amqp_envelope_t envelope;
    struct timeval patience = {10, 0};
    if (amqp_consume_message(conn, &envelope, &patience, 0).reply_type != AMQP_RESPONSE_NORMAL) die("the last line did not arrive");
    memcpy(&line, envelope.message.body.bytes, sizeof line);
    arrived[line] = 1;
    amqp_destroy_envelope(&envelope);
  }
  amqp_queue_delete(conn, 1, queue, 0, 0);
  int lost = 0;
  for (int line = 0; line < lines; line++) lost += !arrived[line];
  printf("%d of %d lines lost; %d writes failed\n", lost, lines, failed);
  return lost > TOLERATED;
}
