// Closes in the midst of traffic with RabbitMQ's Java client: java -cp amqp-client.jar:slf4j-api.jar:. Closings URL
import com.rabbitmq.client.*;
import java.util.concurrent.*;

public class Closings {
  static final int ROUNDS = 100, FULL = 200, PATIENCE_MS = 10_000;
  static final String[] SITUATIONS = {"publishing", "consuming", "closing its channel too"};

  public static void main(String[] args) throws Exception {
    ConnectionFactory factory = new ConnectionFactory();
    factory.setUri(args[0]);
    factory.setAutomaticRecoveryEnabled(false);
    long slowest = 0;
    for (int round = 0; round < ROUNDS; round++) {
      int situation = round % SITUATIONS.length;
      BlockingQueue<ShutdownSignalException> told = new LinkedBlockingQueue<>();
      Connection connection = factory.newConnection();
      connection.addShutdownListener(told::add);
      Channel channel = connection.createChannel();
      String queue = channel.queueDeclare().getQueue();
      for (int i = 0; i < FULL; i++) channel.basicPublish("", queue, null, new byte[1000]);
      if (situation == 1) consume(channel, queue);
      long start = System.nanoTime();
      try {
        if (situation == 2) channel.close();
        connection.close(PATIENCE_MS); // an exception when it takes longer
        ShutdownSignalException signal = told.poll(PATIENCE_MS, TimeUnit.MILLISECONDS);
        if (signal == null || !signal.isInitiatedByApplication()) throw new IllegalStateException("listeners were told " + signal);
      } catch (Exception e) {
        System.err.println("closing " + (round + 1) + ", while " + SITUATIONS[situation] + ": " + e);
        System.exit(1);
      }
      slowest = Math.max(slowest, System.nanoTime() - start);
    }
    System.out.println(ROUNDS + " closings while " + String.join(", ", SITUATIONS) + "; the slowest took " + slowest / 1_000_000 + " ms");
    System.exit(0);
  }

  /** Consumes, and returns when some messages came; half of them get an ack. */
  static void consume(Channel channel, String queue) throws Exception {
    CountDownLatch enough = new CountDownLatch(FULL / 10);
    channel.basicConsume(queue, false, (tag, delivery) -> {
      long number = delivery.getEnvelope().getDeliveryTag();
      if (number % 2 == 0 && enough.getCount() > 0) channel.basicAck(number, false);
      enough.countDown();
    }, tag -> { });
    enough.await();
  }
}
