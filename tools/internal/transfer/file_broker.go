package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

const (
	fileConsumer   = "millrace-file"
	fileRetryPause = 200 * time.Millisecond
	fileStall      = 10 * time.Second // without progress, until a sender warns
	fileRetryLimit = 2 * time.Minute
	fileHeartbeat  = 10 * time.Second // the broker releases the lock of a lost client after twice this time
)

// fileBroker is the broker and the queue of a file command.
type fileBroker struct {
	destination
	command *cobra.Command
	queue   string
	asJSON  bool

	reached bool      // a connection has been open, so the address and the login are right
	failing time.Time // of the first failure since the last progress, or zero
}

// withFileBroker gives a command the flags that choose a broker. run gets the arguments after the queue.
func withFileBroker(c *cobra.Command, run func(*fileBroker, []string) error) *cobra.Command {
	b := &fileBroker{command: c, destination: destination{flag: "url"}}
	var trust client.TLS
	c.Flags().StringVar(&b.url, "url", "", "use this broker: amqp://user:password@host:port/vhost, amqps:// for TLS, or its management `URL`")
	command.DataFlag(c, "use the broker that runs in this data `folder`")
	vhost := c.Flags().StringP("vhost", "p", "", "`name` of the virtual host (default: that of --url, or /)")
	c.Flags().BoolVar(&b.asJSON, "json", false, "print JSON, one object per line")
	tlsFlags(c, &trust)
	c.RunE = func(c *cobra.Command, args []string) error {
		if b.queue = args[0]; b.queue == "" || len(b.queue) > maxFileQueue {
			return command.Usagef("the queue's name must have 1 to %d bytes", maxFileQueue)
		}
		if !utf8.ValidString(b.queue) || strings.ContainsAny(b.queue, "\r\n") { // an announcement could not name its pieces
			return errors.New("the queue's name must be UTF-8 without line breaks")
		}
		if err := b.find(c, trust); err != nil || b.absent != nil {
			return cmp.Or(err, b.absent)
		}
		b.address.VHost = cmp.Or(*vhost, b.address.VHost)
		err := run(b, args[1:])
		if b.reached {
			b.chosen.SayChanged(c.ErrOrStderr())
		}
		return b.explain(err)
	}
	return c
}

// permanentError is a failure that a new connection would not cure.
type permanentError struct{ error }

func permanentf(format string, args ...any) error { return permanentError{fmt.Errorf(format, args...)} }

// fileError is a permanent failure that concerns only one file.
type fileError struct{ error }

func fileErrorf(format string, args ...any) error { return fileError{fmt.Errorf(format, args...)} }

func (e fileError) Unwrap() error { return e.error }

func isPermanent(err error) bool {
	if closed, ok := errors.AsType[*client.Closed](err); ok {
		return closed.Code != 0 && closed.Code != amqp.ConnectionForced && closed.Code != amqp.InternalError
	}
	return errors.As(err, new(permanentError)) || errors.As(err, new(fileError)) || errors.As(err, new(*fs.PathError))
}

// retry calls work with a new connection until it succeeds, or has made no progress for fileRetryLimit.
func (b *fileBroker) retry(work func(fileConn) error) error {
	for {
		err := b.connected(work)
		switch stopped := b.command.Context().Err(); {
		case err == nil:
			return nil
		case stopped != nil, !b.reached, isPermanent(err):
			return cmp.Or(stopped, err)
		case b.failing.IsZero():
			b.failing = time.Now()
			display.Warn(b.command, "the transfer was interrupted (%v); trying again", err)
		case time.Since(b.failing) > fileRetryLimit:
			return err
		}
		time.Sleep(fileRetryPause)
	}
}

func (b *fileBroker) madeProgress() { b.failing = time.Time{} }

func (b *fileBroker) connected(work func(fileConn) error) error {
	conn, err := client.DialWith(b.command.Context(), b.address, client.Config{Product: "millrace file", Heartbeat: fileHeartbeat}, b.connect)
	if err != nil {
		return err
	}
	defer conn.HangUp()
	if b.reached = true; !conn.Transfers() {
		return permanentf("files need a Millrace broker, and this is %s", conn.Identity())
	}
	if err = work(fileConn{conn}); err == nil {
		_ = conn.Close() // the work is confirmed; this only releases the lock sooner
	}
	return err
}

// lock waits for the lock of a file's stream, which lasts as long as the connection.
func (b *fileBroker) lock(conn fileConn, a *announcement) error {
	for attempt := 0; ; attempt++ {
		if err := conn.tryLock(a.Stream); !client.ClosedWith(err, amqp.ResourceLocked) {
			return err
		}
		time.Sleep(fileRetryPause)
		if attempt == 10 {
			display.Warn(b.command, "waiting for another command that sends or receives %s", display.Name(a.Name))
		}
	}
}

// report prints what has become of a file: the result as JSON, or else the formatted text.
func (b *fileBroker) report(a announcement, result, format string, args ...any) error {
	if !b.asJSON {
		return b.printf(format, args...)
	}
	return display.JSON(b.command.OutOrStdout(), struct {
		announcement
		Result string `json:"result"`
	}{a, result})
}

func (b *fileBroker) printf(format string, args ...any) error {
	return display.Printf(b.command.OutOrStdout(), format, args...)
}

// fileConn adds the queue methods that the file commands need to a connection.
type fileConn struct{ *client.Conn }

func (c fileConn) do(m amqp.Method, answer amqp.MethodID) error {
	_, err := c.Ask(m, answer)
	return err
}

func (c fileConn) tryLock(stream string) error {
	return c.do(&amqp.QueueDeclare{Queue: stream + lockSuffix, Exclusive: true, Arguments: amqp.Table{"x-queue-type": "classic"}}, amqp.QueueDeclareOkID)
}

// count returns the number of a queue's ready messages, or -1 if the queue is missing.
func (c fileConn) count(queue string) (int64, error) {
	answer, err := c.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true}, amqp.QueueDeclareOkID)
	if client.ClosedWith(err, amqp.NotFound) {
		return -1, nil
	} else if err != nil {
		return 0, err
	}
	return int64(answer.(*amqp.QueueDeclareOk).MessageCount), nil
}

// ensure creates a missing queue. It is classic, so that no default delivery limit drops a file whose receivers fail.
func (c fileConn) ensure(queue string) error {
	if count, err := c.count(queue); err != nil || count >= 0 {
		return err
	}
	return c.do(&amqp.QueueDeclare{Queue: queue, Durable: true, Arguments: amqp.Table{"x-queue-type": "classic"}}, amqp.QueueDeclareOkID)
}

func (c fileConn) delete(queue string) error {
	return c.do(&amqp.QueueDelete{Queue: queue}, amqp.QueueDeleteOkID)
}

func (c fileConn) consume(queue string, prefetch uint16, arguments amqp.Table) error {
	if err := c.do(&amqp.BasicQos{PrefetchCount: prefetch}, amqp.BasicQosOkID); err != nil {
		return err
	}
	return c.do(&amqp.BasicConsume{Queue: queue, ConsumerTag: fileConsumer, Arguments: arguments}, amqp.BasicConsumeOkID)
}

// cancel ends the consumer, and drops the messages that are on their way.
func (c fileConn) cancel() error {
	return c.do(&amqp.BasicCancel{ConsumerTag: fileConsumer}, amqp.BasicCancelOkID)
}

func (c fileConn) appendMessage(dst []byte, queue string, properties amqp.Properties, body []byte) []byte {
	dst = amqp.AppendMethod(dst, client.FirstChannel, &amqp.BasicPublish{Keys: amqp.MakeKeys("", queue), Mandatory: true})
	return c.appendContent(dst, properties, body)
}

func (c fileConn) appendContent(dst []byte, properties amqp.Properties, body []byte) []byte {
	properties.DeliveryMode = amqp.Persistent
	return amqp.AppendContent(dst, client.FirstChannel, amqp.AppendHeader(nil, uint64(len(body)), &properties), body, c.FrameMax())
}

// checkRoom fails if the queue would refuse a file's announcement, or drop that of any file for it.
func (c fileConn) checkRoom(queue string, a *announcement) error {
	reason, err := wouldDrop(c.Conn, queue, amqp.Table{"messages": int64(1), "bytes": int64(len(a.encode()))})
	if reason != "" {
		return permanentf("%s is not sent: %s", display.Name(a.Name), reason)
	}
	return err
}

func (b *fileBroker) warnIfQueueForgets(conn fileConn) error {
	reason, err := wouldDrop(conn.Conn, b.queue, amqp.Table{"lasting": true})
	if reason != "" {
		display.Warn(b.command, "%s; if a file is not received in time, 'millrace file clean --requeue' brings it back", reason)
	}
	return err
}

func (c fileConn) announce(queue string, a *announcement) error {
	if err := c.checkRoom(queue, a); err != nil {
		return err
	}
	return c.Write(c.appendMessage(nil, queue, amqp.Properties{ContentType: "application/json", Type: policy.FileType}, []byte(a.encode())))
}

var errRefused = permanentf("the broker has refused the file")

// commit returns errRefused if a message of the transaction has not reached its queue.
func (c fileConn) commit() error {
	if err := c.Send(client.FirstChannel, &amqp.TxCommit{}); err != nil {
		return err
	}
	_, err := c.Await(amqp.TxCommitOkID, func(f amqp.Frame) error {
		if f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.BasicReturnID {
			return fmt.Errorf("%w: its queue or its pieces were deleted", errRefused)
		}
		return client.CloseOf(f)
	})
	if client.ClosedWith(err, amqp.PreconditionFailed) {
		return fmt.Errorf("%w, perhaps because the queue is full: %w", errRefused, err)
	}
	return err
}
