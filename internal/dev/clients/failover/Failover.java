// Publishes and consumes with RabbitMQ's Java client, whose automatic recovery reconnects: java Failover HOST:PORT...
// doc.go describes the output.
import com.rabbitmq.client.*;
import java.io.IOException;
import java.util.concurrent.atomic.AtomicInteger;

public class Failover {
  static final String QUEUE = "failover.java";
  static final int BATCH = 5;

  public static void main(String[] nodes) throws Exception {
    ConnectionFactory factory = new ConnectionFactory();
    factory.setAutomaticRecoveryEnabled(true);
    factory.setNetworkRecoveryInterval(100);
    Connection connection = factory.newConnection(Address.parseAddresses(String.join(",", nodes)));

    // A recovered channel has forgotten its unconfirmed messages, so a batch counts only if no recovery overlapped it.
    AtomicInteger started = new AtomicInteger(), finished = new AtomicInteger();
    ((Recoverable) connection).addRecoveryListener(new RecoveryListener() {
      public void handleRecoveryStarted(Recoverable r) { started.incrementAndGet(); }
      public void handleRecovery(Recoverable r) { finished.set(started.get()); }
    });

    Channel channel = connection.createChannel();
    channel.queueDeclare(QUEUE, true, false, false, null);
    channel.confirmSelect();
    channel.basicQos(20);
    channel.basicConsume(QUEUE, false, (tag, message) -> {
      System.out.println("received " + new String(message.getBody()));
      try {
        channel.basicAck(message.getEnvelope().getDeliveryTag(), false);
      } catch (IOException | ShutdownSignalException e) {
        System.err.println(e); // the message comes again
      }
    }, tag -> System.out.println("the consumer is cancelled"));

    for (int confirmed = 0; ; Thread.sleep(20)) {
      int recoveries = finished.get();
      try {
        int sent = 0;
        while (sent < BATCH && started.get() == recoveries) {
          sent++;
          channel.basicPublish("", QUEUE, MessageProperties.PERSISTENT_BASIC, String.valueOf(confirmed + sent).getBytes());
        }
        if (sent == BATCH && channel.waitForConfirms() && started.get() == recoveries) {
          confirmed += BATCH;
          System.out.println("confirmed " + confirmed);
        }
      } catch (IOException | ShutdownSignalException | IllegalStateException e) {
        System.err.println(e);
        Thread.sleep(100);
      }
    }
  }
}
