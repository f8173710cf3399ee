// Closes in the midst of traffic with librabbitmq: librabbitmq HOST PORT
#include <amqp.h>
#include <amqp_tcp_socket.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { ROUNDS = 100, FULL = 200, PATIENCE = 10 };

static const char *const situations[] = {"publishing", "consuming", "closing its channel too"};
static int turn;

static void expect(int good, const char *what) {
  if (good) return;
  fprintf(stderr, "closing %d, while %s: %s\n", turn + 1, situations[turn % 3], what);
  exit(1);
}

static int normal(amqp_rpc_reply_t reply) { return reply.reply_type == AMQP_RESPONSE_NORMAL; }

int main(int argc, char **argv) {
  if (argc != 3) return 2;
  char body[1000] = "";
  amqp_bytes_t message = {sizeof body, body};
  for (turn = 0; turn < ROUNDS; turn++) {
    int situation = turn % 3;
    alarm(PATIENCE * 2); // kills the program when a close hangs
    amqp_connection_state_t conn = amqp_new_connection();
    expect(amqp_socket_open(amqp_tcp_socket_new(conn), argv[1], atoi(argv[2])) == AMQP_STATUS_OK, "connect");
    expect(normal(amqp_login(conn, "/", 0, 131072, 0, AMQP_SASL_METHOD_PLAIN, "guest", "guest")), "login");
    amqp_channel_open(conn, 1);
    amqp_queue_declare_ok_t *declared = amqp_queue_declare(conn, 1, amqp_empty_bytes, 0, 0, 1, 1, amqp_empty_table);
    expect(declared != NULL, "queue.declare");
    amqp_bytes_t queue = amqp_bytes_malloc_dup(declared->queue);
    for (int i = 0; i < FULL; i++)
      expect(amqp_basic_publish(conn, 1, amqp_empty_bytes, queue, 0, 0, NULL, message) == AMQP_STATUS_OK, "publish");
    if (situation == 1) {
      amqp_basic_consume(conn, 1, queue, amqp_empty_bytes, 0, 0, 0, amqp_empty_table);
      for (int i = 0; i < FULL / 10; i++) {
        amqp_envelope_t envelope;
        expect(normal(amqp_consume_message(conn, &envelope, NULL, 0)), "consume");
        if (i % 2) amqp_basic_ack(conn, 1, envelope.delivery_tag, 0);
        amqp_destroy_envelope(&envelope);
      }
    }
    if (situation == 2) expect(normal(amqp_channel_close(conn, 1, AMQP_REPLY_SUCCESS)), "channel.close");
    expect(normal(amqp_connection_close(conn, AMQP_REPLY_SUCCESS)), "connection.close");
    expect(amqp_destroy_connection(conn) == AMQP_STATUS_OK, "destroy");
    amqp_bytes_free(queue);
  }
  printf("%d closings while %s, %s, %s\n", ROUNDS, situations[0], situations[1], situations[2]);
  return 0;
}
