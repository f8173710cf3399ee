import javax.jms.Connection;
import javax.jms.Message;
import javax.jms.MessageConsumer;
import javax.jms.MessageProducer;
import javax.jms.Queue;
import javax.jms.Session;
import javax.jms.TextMessage;
import javax.jms.XAConnection;
import javax.jms.XASession;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.apache.qpid.client.AMQConnectionFactory;

/** Scenarios for apache/qpid-jms-amqp-0-x. Usage: Scenarios.java NAME HOST:PORT. See doc.go. */
public class Scenarios {
    record Id(String name) implements Xid {
        public int getFormatId() { return 7; }
        public byte[] getGlobalTransactionId() { return name.getBytes(); }
        public byte[] getBranchQualifier() { return new byte[] {0, 1, -1}; }
    }

    static void same(Object got, Object want) {
        if (!want.equals(got)) throw new AssertionError("got " + got + ", want " + want);
    }

    static String text(MessageConsumer consumer) throws Exception {
        Message m = consumer.receive(10_000);
        return m == null ? null : ((TextMessage) m).getText();
    }

    static Queue queue(Session s, String name) throws Exception {
        return s.createQueue("ADDR:" + name + "; {create: always, node: {durable: true}}");
    }

    /** Prepares two branches that each move a message, then commits one and rolls back the other. */
    static void xa(AMQConnectionFactory factory, Session plain) throws Exception {
        Queue in = queue(plain, "in"), out = queue(plain, "out");
        MessageProducer orders = plain.createProducer(in);
        orders.send(plain.createTextMessage("one"));
        orders.send(plain.createTextMessage("two"));

        XAConnection c = factory.createXAConnection();
        c.start();
        XASession s = c.createXASession();
        XAResource resource = s.getXAResource();
        MessageConsumer consumer = s.createConsumer(in);
        MessageProducer producer = s.createProducer(out);
        for (String name : new String[] {"one", "two"}) {
            resource.start(new Id(name), XAResource.TMNOFLAGS);
            same(text(consumer), name);
            producer.send(s.createTextMessage(name + " done"));
            resource.end(new Id(name), XAResource.TMSUCCESS);
            same(resource.prepare(new Id(name)), XAResource.XA_OK);
        }
        consumer.close();
        resource.commit(new Id("one"), false);
        same(resource.recover(XAResource.TMSTARTRSCAN).length, 1);
        resource.rollback(new Id("two"));
        c.close();
        same(text(plain.createConsumer(out)), "one done");
        same(text(plain.createConsumer(in)), "two");
    }

    static void selectors(Session s) throws Exception {
        Queue q = queue(s, "q");
        MessageProducer producer = s.createProducer(q);
        String id = null;
        for (int n = 0; n < 4; n++) {
            TextMessage m = s.createTextMessage("m" + n);
            m.setIntProperty("n", n);
            m.setJMSType("type" + n);
            producer.send(m);
            id = m.getJMSMessageID();
        }
        String[] selectors = {"JMSMessageID = '" + id + "'", "JMSType = 'type2'", "n = 1"};
        for (int i = 0; i < selectors.length; i++) {
            MessageConsumer consumer = s.createConsumer(q, selectors[i]);
            same(text(consumer), "m" + (3 - i));
            consumer.close();
        }
    }

    public static void main(String[] args) throws Exception {
        // Without prefetch, no delivery overtakes a result.
        AMQConnectionFactory factory =
            new AMQConnectionFactory("amqp://guest:guest@client/?maxprefetch='0'&brokerlist='tcp://" + args[1] + "'");
        Connection c = factory.createConnection();
        c.start();
        Session s = c.createSession(false, Session.AUTO_ACKNOWLEDGE);
        switch (args[0]) {
            case "java_xa" -> xa(factory, s);
            case "java_selectors" -> selectors(s);
            default -> throw new IllegalArgumentException(args[0]);
        }
        c.close();
    }
}
