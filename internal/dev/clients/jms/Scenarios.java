import jakarta.jms.*;
import jakarta.jms.Queue;
import java.util.*;
import java.util.concurrent.*;
import org.apache.qpid.jms.JmsConnectionFactory;
import org.apache.qpid.jms.util.IdGenerator;

/**
 * The JMS programs behind the transcripts in testdata; doc.go says how to record them again.
 *
 * <pre>java -cp JARS Scenarios.java NAME=HOST:PORT...</pre>
 *
 * Each scenario is a public method, and expects an empty broker. Its frames must not depend on timing: consumers that compete have no
 * prefetch, and consumers that get the same message have sessions of their own.
 */
public class Scenarios {
    static final long TIMEOUT = 30_000, HOUR = 3_600_000;

    final String address;
    final List<Connection> connections = new ArrayList<>();
    int factories;

    Scenarios(String address) {
        this.address = address;
    }

    public static void main(String[] args) throws Exception {
        int failed = 0;
        for (String arg : args) {
            String[] parts = arg.split("=");
            try {
                Scenarios scenarios = new Scenarios(parts[1]);
                Scenarios.class.getMethod(parts[0]).invoke(scenarios);
                for (Connection connection : scenarios.connections) connection.close();
                System.out.println("ok   " + parts[0]);
            } catch (Exception e) {
                System.out.println("FAIL " + parts[0]);
                (e.getCause() == null ? e : e.getCause()).printStackTrace(System.out);
                failed++;
            }
        }
        System.exit(failed == 0 ? 0 : 1);
    }

    public void bodies() throws Exception {
        Session session = session(connect(""));
        Queue queue = session.createQueue("q");
        MessageProducer producer = session.createProducer(queue);
        producer.send(session.createMessage());
        producer.send(session.createTextMessage("h\u00e9llo"));
        producer.send(session.createTextMessage());
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(new byte[] {0, 1, -1});
        producer.send(bytes);
        MapMessage map = session.createMapMessage();
        map.setChar("char", 'x');
        map.setBytes("bytes", new byte[] {7});
        map.setDouble("double", 9.99);
        producer.send(map);
        StreamMessage stream = session.createStreamMessage();
        stream.writeLong(5_000_000_000L);
        stream.writeString("next");
        producer.send(stream);
        producer.send(session.createObjectMessage("object"));

        MessageConsumer consumer = session.createConsumer(queue);
        expect("JmsMessage", receive(consumer).getClass().getSimpleName());
        expect("h\u00e9llo", text(consumer));
        expect(null, text(consumer));
        expect("[0, 1, -1]", Arrays.toString(receive(consumer).getBody(byte[].class)));
        map = (MapMessage) receive(consumer);
        expect(List.of('x', (byte) 7, 9.99), List.of(map.getObject("char"), map.getBytes("bytes")[0], map.getObject("double")));
        stream = (StreamMessage) receive(consumer);
        expect(List.of(5_000_000_000L, "next"), List.of(stream.readObject(), stream.readObject()));
        expect("object", ((ObjectMessage) receive(consumer)).getObject());
    }

    public void headers() throws Exception {
        Session session = session(connect("jms.populateJMSXUserID=true"));
        Queue queue = session.createQueue("q");
        Map<String, Object> properties = new TreeMap<>(Map.of("b", (byte) -1, "s", (short) 2, "i", 3, "l", 4L, "f", 1.5f, "d", 2.5, "t", true,
            "text", "five", "JMSXGroupID", "ann", "JMSXGroupSeq", 7));
        Message sent = session.createTextMessage("all");
        for (var property : properties.entrySet()) sent.setObjectProperty(property.getKey(), property.getValue());
        sent.setJMSType("order");
        sent.setJMSCorrelationID("c-1");
        sent.setJMSReplyTo(session.createTopic("answers"));
        MessageProducer producer = session.createProducer(queue);
        producer.send(sent, DeliveryMode.PERSISTENT, 9, HOUR);
        producer.send(session.createTextMessage("none"), DeliveryMode.NON_PERSISTENT, Message.DEFAULT_PRIORITY, 0);

        MessageConsumer consumer = session.createConsumer(queue);
        Message got = receive(consumer);
        expect(headersOf(sent), headersOf(got));
        for (var property : properties.entrySet()) expect(property.getValue(), got.getObjectProperty(property.getKey()));
        expect("guest", got.getStringProperty("JMSXUserID"));
        expectDelivery("all", 1, got);
        got = receive(consumer);
        expect(List.of(DeliveryMode.NON_PERSISTENT, 4, 0L), List.of(got.getJMSDeliveryMode(), got.getJMSPriority(), got.getJMSExpiration()));
    }

    static List<Object> headersOf(Message m) throws JMSException {
        return List.of(m.getJMSMessageID(), m.getJMSCorrelationID(), m.getJMSType(), m.getJMSDestination(), m.getJMSReplyTo(),
            m.getJMSDeliveryMode(), m.getJMSPriority(), m.getJMSTimestamp(), m.getJMSExpiration());
    }

    public void anonymousProducer() throws Exception {
        Connection connection = connect("");
        Session session = session(connection);
        Queue queue = session.createQueue("same");
        Topic topic = session.createTopic("same");
        MessageProducer producer = session.createProducer(null);
        producer.send(topic, session.createTextMessage("no subscriber"));
        producer.send(queue, session.createTextMessage("to the queue"));
        MessageConsumer subscriber = session(connection).createConsumer(topic);
        producer.send(topic, session.createTextMessage("to the topic"));
        expectOnly(subscriber, "to the topic");
        expectOnly(session.createConsumer(queue), "to the queue");
    }

    public void queueSelectors() throws Exception {
        Session session = session(connect(""));
        Queue queue = session.createQueue("q");
        MessageProducer producer = session.createProducer(queue);
        for (String color : List.of("red", "blue", "green")) producer.send(colored(session, color));
        Message urgent = session.createTextMessage("urgent");
        urgent.setJMSType("order");
        urgent.setJMSCorrelationID("c-1");
        urgent.setStringProperty("JMSXGroupID", "ann");
        producer.send(urgent, DeliveryMode.PERSISTENT, 9, 0);

        expectOnly(session.createConsumer(queue, "color IN ('red', 'green')"), "red", "green");
        expectOnly(session.createConsumer(queue, "JMSType = 'order' AND JMSCorrelationID = 'c-1' AND JMSPriority > 4 AND JMSXGroupID = 'ann'"
            + " AND JMSDeliveryMode = 'PERSISTENT' AND JMSTimestamp > 0 AND JMSMessageID = '" + urgent.getJMSMessageID() + "'"), "urgent");
        expectOnly(session.createConsumer(queue, "JMSPriority = 4 AND JMSXDeliveryCount = 1"), "blue");
    }

    public void browser() throws Exception {
        Session session = session(connect(""));
        Queue queue = session.createQueue("q");
        expect(List.of(), browse(session.createBrowser(queue)));
        MessageProducer producer = session.createProducer(queue);
        for (String color : List.of("red", "blue")) producer.send(colored(session, color));
        expect(List.of("red", "blue"), browse(session.createBrowser(queue)));
        expect(List.of("blue"), browse(session.createBrowser(queue, "color = 'blue'")));
        MessageConsumer consumer = session.createConsumer(queue);
        expectDelivery("red", 1, receive(consumer));
        expectDelivery("blue", 1, receive(consumer));
    }

    static List<String> browse(QueueBrowser browser) throws JMSException {
        List<String> texts = new ArrayList<>();
        for (Enumeration<?> all = browser.getEnumeration(); all.hasMoreElements(); ) texts.add(((TextMessage) all.nextElement()).getText());
        browser.close();
        return texts;
    }

    public void topics() throws Exception {
        Connection connection = connect("");
        Session session = session(connection);
        Topic topic = session.createTopic("paint.new");
        MessageProducer producer = session.createProducer(topic);
        producer.send(colored(session, "too early"));
        MessageConsumer all = session(connection).createConsumer(topic);
        MessageConsumer red = session(connection).createConsumer(topic, "color = 'red'");
        MessageConsumer wildcard = session(connection).createConsumer(session.createTopic("paint.*"));
        for (String color : List.of("blue", "red")) producer.send(colored(session, color));
        expectOnly(all, "blue", "red");
        expectOnly(red, "red");
        expectOnly(wildcard, "blue", "red");
    }

    public void noLocal() throws Exception {
        Session here = session(connect("")), there = session(connect(""));
        Topic topic = here.createTopic("t");
        MessageConsumer consumer = here.createConsumer(topic, null, true);
        send(here, topic, "local");
        send(there, topic, "remote");
        expectOnly(consumer, "remote");
    }

    public void durableSubscription() throws Exception {
        Connection first = connect("jms.clientID=shop");
        Session session = session(first);
        Topic topic = session.createTopic("t");
        session.createDurableConsumer(topic, "audit", "color <> 'blue'", false).close();
        first.close();

        Session publisher = session(connect(""));
        MessageProducer producer = publisher.createProducer(topic);
        for (String color : List.of("blue", "red")) producer.send(colored(publisher, color));
        Session second = session(connect("jms.clientID=shop"));
        expectOnly(second.createDurableConsumer(topic, "audit", "color <> 'blue'", false), "red");

        // Another selector replaces the subscription, and so drops its messages.
        producer.send(colored(publisher, "green"));
        expectOnly(second.createDurableConsumer(topic, "audit"));

        producer.send(colored(publisher, "black"));
        second.unsubscribe("audit");
        expectThrows(InvalidDestinationException.class, () -> second.unsubscribe("audit"));
        expectOnly(second.createDurableConsumer(topic, "audit"));
    }

    public void sharedSubscription() throws Exception {
        Connection connection = connect("jms.clientID=shop&jms.prefetchPolicy.all=0");
        Session session = session(connection);
        Topic topic = session.createTopic("t");
        MessageConsumer one = session.createSharedConsumer(topic, "workers"), two = session.createSharedConsumer(topic, "workers");
        expectThrows(JMSException.class, () -> session.createSharedConsumer(session.createTopic("other"), "workers"));
        send(session, topic, "1", "2", "3");
        expect(List.of("1", "2"), List.of(text(one), text(two)));
        one.close();
        two.close();
        expectOnly(session.createSharedConsumer(topic, "workers"));
    }

    public void sharedDurableSubscription() throws Exception {
        Session session = session(connect("jms.clientID=shop&jms.prefetchPolicy.all=0"));
        Topic topic = session.createTopic("t");
        MessageConsumer one = session.createSharedDurableConsumer(topic, "workers"), two = session.createSharedDurableConsumer(topic, "workers");
        send(session, topic, "1", "2", "3");
        expect(List.of("1", "2"), List.of(text(one), text(two)));
        one.close();
        two.close();
        expectOnly(session.createSharedDurableConsumer(topic, "workers"), "3");
        session.unsubscribe("workers");
        expectThrows(InvalidDestinationException.class, () -> session.unsubscribe("workers"));
    }

    // Without a client id, subscriptions are shared across connections.
    public void globalSubscriptions() throws Exception {
        Session a = session(connect("jms.prefetchPolicy.all=0")), b = session(connect("jms.prefetchPolicy.all=0"));
        Topic topic = a.createTopic("t");
        MessageConsumer durableA = a.createSharedDurableConsumer(topic, "kept"), durableB = b.createSharedDurableConsumer(topic, "kept");
        MessageConsumer sharedA = a.createSharedConsumer(topic, "live"), sharedB = b.createSharedConsumer(topic, "live");
        send(a, topic, "1", "2");
        expect(List.of("1", "2", "1", "2"), List.of(text(durableA), text(durableB), text(sharedB), text(sharedA)));
        expectThrows(JMSException.class, () -> a.createSharedDurableConsumer(topic, "kept", "color = 'red'"));
        durableA.close();
        expectThrows(JMSException.class, () -> a.unsubscribe("kept"));
        durableB.close();
        a.unsubscribe("kept");
        expectThrows(InvalidDestinationException.class, () -> b.unsubscribe("kept"));
    }

    public void transactedSend() throws Exception {
        Connection connection = connect("jms.prefetchPolicy.all=0");
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED), session = session(connection);
        Queue queue = session.createQueue("q");
        Topic topic = session.createTopic("t");
        MessageConsumer consumer = session.createConsumer(queue), subscriber = session.createConsumer(topic);
        send(transacted, queue, "dropped");
        transacted.rollback();
        send(transacted, queue, "to the queue");
        send(transacted, topic, "to the topic");
        send(transacted, session.createTopic("unheard"), "no subscriber");
        expect(null, consumer.receiveNoWait());
        expect(null, subscriber.receiveNoWait());
        transacted.commit();
        send(transacted, queue, "never committed");
        transacted.close();
        expectOnly(consumer, "to the queue");
        expectOnly(subscriber, "to the topic");
    }

    public void transactedReceive() throws Exception {
        Connection connection = connect("");
        Session session = session(connection), transacted = connection.createSession(Session.SESSION_TRANSACTED);
        Queue in = session.createQueue("in"), out = session.createQueue("out");
        send(session, in, "1", "2");
        MessageConsumer consumer = transacted.createConsumer(in);
        expectDelivery("1", 1, receive(consumer));
        transacted.rollback();
        expectDelivery("1", 2, receive(consumer));
        expectDelivery("2", 1, receive(consumer));
        send(transacted, out, "sum");
        transacted.commit();
        transacted.close();
        expectOnly(session.createConsumer(in));
        expectOnly(session.createConsumer(out), "sum");
    }

    public void deliveryDelay() throws Exception {
        Session session = session(connect("jms.prefetchPolicy.all=0"));
        Queue queue = session.createQueue("q");
        MessageProducer producer = session.createProducer(queue);
        producer.setDeliveryDelay(HOUR);
        producer.send(session.createTextMessage("in an hour"));
        producer.setDeliveryDelay(200);
        Message sent = session.createTextMessage("soon");
        producer.send(sent);
        MessageConsumer consumer = session.createConsumer(queue);
        Message got = receive(consumer);
        expect(true, System.currentTimeMillis() >= sent.getJMSDeliveryTime());
        expect(List.of("soon", sent.getJMSDeliveryTime()), List.of(got.getBody(String.class), got.getJMSDeliveryTime()));
        expectOnly(consumer);
    }

    public void requestAndReply() throws Exception {
        Session client = session(connect("")), server = session(connect(""));
        Queue service = server.createQueue("service");
        MessageConsumer requests = server.createConsumer(service);
        MessageProducer asker = client.createProducer(service), answerer = server.createProducer(null);
        TemporaryQueue queue = client.createTemporaryQueue();
        TemporaryTopic topic = client.createTemporaryTopic();
        for (Destination replyTo : List.of(queue, topic)) {
            MessageConsumer replies = client.createConsumer(replyTo);
            Message request = client.createTextMessage("ping");
            request.setJMSReplyTo(replyTo);
            asker.send(request);
            Message asked = receive(requests), reply = server.createTextMessage("pong");
            reply.setJMSCorrelationID(asked.getJMSMessageID());
            answerer.send(asked.getJMSReplyTo(), reply);
            expect(request.getJMSMessageID(), receive(replies).getJMSCorrelationID());
            replies.close();
        }
        send(server, topic, "no subscriber");
        queue.delete();
        topic.delete();
        expectThrows(InvalidDestinationException.class, () -> server.createProducer(server.createQueue(queue.getQueueName())));
    }

    public void asyncSend() throws Exception {
        Session session = session(connect(""));
        Queue queue = session.createQueue("q");
        MessageProducer producer = session.createProducer(queue);
        BlockingQueue<Object> completed = new LinkedBlockingQueue<>();
        CompletionListener listener = new CompletionListener() {
            public void onCompletion(Message message) {
                completed.add(message);
            }

            public void onException(Message message, Exception e) {
                completed.add(e);
            }
        };
        List<Message> messages = List.of(colored(session, "red"), colored(session, "green"), colored(session, "blue"));
        for (Message message : messages) producer.send(message, listener);
        for (Message message : messages) expect(message, completed.poll(TIMEOUT, TimeUnit.MILLISECONDS));
        expectOnly(session.createConsumer(queue), "red", "green", "blue");
    }

    public void presettled() throws Exception {
        Session session = session(connect("jms.presettlePolicy.presettleAll=true"));
        Queue queue = session.createQueue("q");
        send(session, queue, "1", "2");
        expectOnly(session.createConsumer(queue), "1", "2");
        expectOnly(session.createConsumer(queue));
    }

    public void recover() throws Exception {
        Connection connection = connect("");
        Session session = connection.createSession(Session.CLIENT_ACKNOWLEDGE);
        Queue queue = session.createQueue("q");
        send(session, queue, "1", "2");
        MessageConsumer consumer = session.createConsumer(queue);
        expectDelivery("1", 1, receive(consumer));
        session.recover();
        Message again = receive(consumer);
        expectDelivery("1", 2, again);
        again.acknowledge();
        expectDelivery("2", 1, receive(consumer));
        session.close();
        expectDelivery("2", 2, receive(session(connection).createConsumer(queue)));
    }

    public void maxRedeliveries() throws Exception {
        Connection connection = connect("jms.redeliveryPolicy.maxRedeliveries=0&jms.prefetchPolicy.all=0");
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED), session = session(connection);
        Queue queue = session.createQueue("q");
        send(session, queue, "poison", "sound");
        expect("poison", text(transacted.createConsumer(queue)));
        transacted.close();
        expectOnly(session.createConsumer(queue), "sound");
    }

    public void noPrefetch() throws Exception {
        Session session = session(connect("jms.prefetchPolicy.all=0"));
        Queue queue = session.createQueue("q");
        MessageConsumer one = session.createConsumer(queue), two = session.createConsumer(queue);
        expect(null, one.receiveNoWait());
        expect(null, one.receive(10));
        send(session, queue, "1", "2");
        expect("1", two.receiveNoWait().getBody(String.class));
        expectOnly(one, "2");
    }

    public void listener() throws Exception {
        Connection connection = connect("");
        Session session = session(connection), listening = session(connection);
        Queue queue = session.createQueue("q");
        BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
        connection.stop();
        listening.createConsumer(queue).setMessageListener(heard::add);
        send(session, queue, "1");
        expect(null, heard.peek());
        connection.start();
        expectDelivery("1", 1, heard.poll(TIMEOUT, TimeUnit.MILLISECONDS));
        listening.close();
        expectOnly(session.createConsumer(queue));
    }

    public void context() throws Exception {
        try (JMSContext context = factory("").createContext("guest", "guest")) {
            Queue queue = context.createQueue("q");
            context.createProducer().setProperty("color", "red").send(queue, "text").send(queue, Map.of("n", 1));
            try (JMSContext transacted = context.createContext(JMSContext.SESSION_TRANSACTED)) {
                JMSConsumer consumer = transacted.createConsumer(queue, "color = 'red'");
                expect("text", consumer.receiveBody(String.class, TIMEOUT));
                expect(Map.of("n", 1), consumer.receiveBody(Map.class, TIMEOUT));
                transacted.commit();
            }
            expect(null, context.createConsumer(queue).receiveNoWait());
        }
    }

    public void refusals() throws Exception {
        expectThrows(JMSSecurityException.class, () -> factory("").createConnection("guest", "wrong").start());
        expectThrows(JMSSecurityException.class, () -> connect("amqp.vhost=vhost:missing"));
        Connection connection = connect("jms.clientID=shop&jms.validateSelector=false");
        expectThrows(InvalidClientIDException.class, () -> connect("jms.clientID=shop"));
        Session session = session(connection);
        expectThrows(InvalidDestinationException.class, () -> session.createProducer(session.createQueue("/queues/missing")));
        expectThrows(InvalidDestinationException.class, () -> session.createConsumer(session.createQueue("/queues/missing")));
        Queue queue = session.createQueue("q");
        expectThrows(JMSException.class, () -> session.createConsumer(queue, "color = "));
        send(session, queue, "the session lives");
    }

    // factory replaces the UUIDs in generated ids with a number, which keeps the transcripts short.
    ConnectionFactory factory(String options) {
        String id = "ID:" + ++factories;
        IdGenerator ids = new IdGenerator() {
            @Override
            public String generateId() {
                return id;
            }
        };
        return new JmsConnectionFactory("amqp://" + address + "?" + options) {
            {
                setConnectionIdGenerator(ids);
                setClientIdGenerator(ids);
            }
        };
    }

    Connection connect(String options) throws JMSException {
        Connection connection = factory(options).createConnection("guest", "guest");
        connections.add(connection);
        connection.start();
        return connection;
    }

    static Session session(Connection connection) throws JMSException {
        return connection.createSession(Session.AUTO_ACKNOWLEDGE);
    }

    static Message colored(Session session, String color) throws JMSException {
        Message message = session.createTextMessage(color);
        message.setStringProperty("color", color);
        return message;
    }

    static void send(Session session, Destination destination, String... texts) throws JMSException {
        try (MessageProducer producer = session.createProducer(destination)) {
            for (String text : texts) producer.send(session.createTextMessage(text));
        }
    }

    static Message receive(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(TIMEOUT), "no message arrived");
    }

    static String text(MessageConsumer consumer) throws JMSException {
        return ((TextMessage) receive(consumer)).getText();
    }

    // expectOnly receives the texts, checks that no other message is ready, and closes the consumer.
    static void expectOnly(MessageConsumer consumer, String... texts) throws JMSException {
        for (String text : texts) expect(text, text(consumer));
        expect(null, consumer.receiveNoWait());
        consumer.close();
    }

    static void expectDelivery(String text, int count, Message m) throws JMSException {
        expect(List.of(text, count, count > 1), List.of(m.getBody(String.class), m.getIntProperty("JMSXDeliveryCount"), m.getJMSRedelivered()));
    }

    static void expect(Object want, Object got) {
        if (!Objects.equals(want, got)) throw new AssertionError("got " + got + ", want " + want);
    }

    interface Call {
        void run() throws JMSException;
    }

    static void expectThrows(Class<? extends JMSException> want, Call call) throws JMSException {
        try {
            call.run();
        } catch (JMSException e) {
            if (want.isInstance(e)) return;
            throw e;
        }
        throw new AssertionError("no " + want.getSimpleName());
    }
}
