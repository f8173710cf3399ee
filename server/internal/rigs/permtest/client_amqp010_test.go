package permtest

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// amqp010Client is an AMQP 0-10 connection with one session. As with a socket, its methods do nothing after a refusal.
type amqp010Client struct {
	*transcript
	tenant  *tenant
	tap     *tap
	conn    *amqp010test.Conn
	session *amqp010test.Session // nil if the connection was refused
	refused bool
}

// amqp010 connects as the cell's user.
func (c *cell) amqp010() *amqp010Client { return c.amqp010Over("amqp") }

func (c *cell) amqp010Over(listener string) (conn *amqp010Client) {
	c.connect(func() { conn = c.dialAMQP010(&c.transcript, listener, c.name, c.password) })
	c.clients = append(c.clients, conn)
	return conn
}

func (v *tenant) dialAMQP010(log *transcript, listener, user, password string) *amqp010Client {
	c := &amqp010Client{transcript: log, tenant: v, tap: &tap{Conn: v.dial(v.t, listener)}}
	c.conn = amqp010test.New(c.tap, amqp010test.Options{User: user, Password: password, VHost: v.vhost, Timeout: brokertest.Timeout})
	c.do(c.conn.Greet)
	c.do(c.conn.Login)
	c.do(func() (err error) {
		c.session, err = c.conn.Attach("matrix")
		return err
	})
	return c
}

// do runs a step unless the broker has refused one. It fails the test if the step fails for another reason than a missing right.
func (c *amqp010Client) do(step func() error) {
	c.tenant.t.Helper()
	if c.refused {
		return
	}
	err := step()
	c.tap.moveTo(c.transcript)
	if err == nil {
		return
	}
	closed, _ := errors.AsType[*amqp010test.CloseError](err)
	code := amqp010test.ErrorCode(err)
	if code != 0 && code != amqp010.UnauthorizedAccess || errors.Is(err, amqp010test.ErrTimeout) ||
		closed != nil && closed.ReplyCode == amqp010.CloseFramingError {
		c.tenant.t.Fatal(err)
	}
	c.refused = true
	c.refuse(err.Error())
}

// run sends commands, and waits for each. A transaction's status other than xa-ok is a refusal.
func (c *amqp010Client) run(commands ...amqp010.Method) {
	c.tenant.t.Helper()
	for _, command := range commands {
		c.do(func() error {
			result, err := c.session.Do(command)
			if xa, ok := result.(*amqp010.XAResult); ok && xa.Status != amqp010.XAOK {
				return errors.New("the branch was rolled back")
			}
			return err
		})
	}
}

func (c *amqp010Client) publish(m *amqp010test.Message) {
	c.do(func() error { return c.session.Publish(m) })
}

// subscribe starts a subscription with the empty name, and gives it a window.
func (c *amqp010Client) subscribe(m amqp010.MessageSubscribe, window uint32) {
	c.run(&m, &amqp010.MessageFlow{Unit: amqp010.UnitByte, Value: amqp010.Unlimited}, &amqp010.MessageFlow{Value: window})
}

// receive waits for a delivery and returns its id. The set is empty after a refusal.
func (c *amqp010Client) receive() (id amqp010.SequenceSet) {
	c.do(func() error {
		d, err := c.session.Receive()
		if err == nil {
			id = amqp010.SetOf(d.ID)
		}
		return err
	})
	return id
}

func (c *amqp010Client) roundTrip() { c.run(&amqp010.ExecutionSync{}) }

func (c *amqp010Client) await(text string) {
	if text == "" {
		c.do(func() error { return c.session.AwaitEnd() })
	}
	for !c.refused && !c.saw(text) {
		c.receive()
	}
}

func (c *amqp010Client) hangUp() { c.conn.Abort() }
