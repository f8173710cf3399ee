package stomp

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// protocolError is an ERROR frame.
type protocolError struct {
	message, detail string
	receipt         string // of the frame that has caused it
	keepsOpen       bool
}

// Error implements error.
func (e *protocolError) Error() string { return e.message + ": " + strings.TrimSpace(e.detail) }

// fatal returns an error that closes the connection.
func fatal(message, format string, args ...any) *protocolError {
	return &protocolError{message: message, detail: fmt.Sprintf(format, args...)}
}

// mistake returns an error after which the connection stays open, as it does in RabbitMQ.
func mistake(message, format string, args ...any) *protocolError {
	e := fatal(message, format, args...)
	e.keepsOpen = true
	return e
}

// The messages for the broker's refusals are the names of the reply codes of AMQP 0-9-1.
const preconditionFailed, connectionForced = "precondition_failed", "connection_forced"

var causes = map[refusal.Cause]string{
	refusal.NotFound: "not_found", refusal.Forbidden: "access_refused", refusal.Locked: "resource_locked", refusal.NotAllowed: "not_allowed",
	refusal.NotImplemented: "not_implemented", refusal.Broken: "internal_error", refusal.Gone: connectionForced,
}

// worded returns the frame for an error whose text is meant for the client, or nil.
func worded(err error) *protocolError {
	if e, ok := errors.AsType[*refusal.Error](err); ok {
		return fatal(cmp.Or(causes[e.Cause], preconditionFailed), "%s", e.Text)
	}
	if e, ok := errors.AsType[broker.QueueFull](err); ok {
		return fatal(preconditionFailed, "queue '%s' is full", string(e))
	}
	if e, ok := errors.AsType[wire.Error](err); ok {
		return fatal("Malformed frame", "%s", e)
	}
	e, _ := errors.AsType[*protocolError](err)
	return e
}

// refuseFrame answers the current frame with an error, or returns the error if it must close the connection. A mistake in a transaction
// does, or the rest of the transaction could be committed.
func (c *conn) refuseFrame(err error) error {
	e := worded(err)
	if e == nil {
		return err
	}
	if e.receipt = cmp.Or(e.receipt, c.frame.Text("receipt")); !e.keepsOpen || c.transactions.open[c.frame.Text("transaction")] != nil {
		return e
	}
	c.Logger().Debug("frame refused", "error", e)
	c.reply(c.encodeError(e))
	return c.Out.AwaitDrain() // the answer is larger than the frame
}

func (c *conn) encodeError(e *protocolError) []byte {
	headers := []string{"message", e.message, "content-type", "text/plain", "version", versions}
	if e.receipt != "" {
		headers = append(headers, "receipt-id", e.receipt)
	}
	return wire.Append(nil, c.escaped, "ERROR", strings.ToValidUTF8(e.detail, "?"), headers...)
}

// IsProtocolError implements [frontend.Protocol].
func (c *conn) IsProtocolError(err error) bool { return worded(err) != nil }

// Explain implements [frontend.Protocol].
func (c *conn) Explain(e frontend.Ending, err error) error {
	return cmp.Or(worded(err), fatal(connectionForced, "%s", e.Text(err)))
}

// SendClose implements [frontend.Protocol]. The receipts for earlier frames come first, or the client would repeat stored messages.
func (c *conn) SendClose(why error) time.Duration {
	c.Leave()
	if c.session != nil && !c.Stopping() {
		_ = c.awaitReceipts() // after a failure they are not sent
	}
	c.release()
	c.Out.StopHeartbeats()
	c.Out.AddEncoded(c.encodeError(worded(why)))
	return 0
}

// disconnect ends the connection. Its receipt covers all that the client has sent.
func (c *conn) disconnect() error {
	id := c.frame.Get("receipt")
	err := c.awaitReceipts()
	if err == nil && id != nil && c.unsynced {
		err = c.Config.Broker.AwaitSettlements() // the sync that justifies the receipt
	}
	if err != nil {
		return err
	}
	c.session.ClosedByClient = true
	c.release()
	c.Out.StopHeartbeats()
	if id != nil {
		c.reply(c.appendReceipt(nil, id))
	}
	c.Phase = frontend.Closed
	return frontend.ErrEnd
}

// release ends the subscriptions and drops the open transactions. The other frames that were read take effect.
func (c *conn) release() {
	if c.Client == nil || c.released {
		return
	}
	c.released = true
	c.Leave()
	if err := c.flush(); err != nil && !errors.Is(err, broker.ErrNotLeader) && !errors.Is(err, wal.ErrFull) { // none of it was confirmed
		c.Logger().Error("the connection's last messages were not stored", "error", err)
	}
	if c.session != nil {
		c.session.Close()
	}
	c.Client.Close()
}

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) { c.Interrupt(why) }

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(_ *queue.Session, why *refusal.Error) { c.Interrupt(why) }

// Cancel implements [broker.Sink]. Clients subscribe again only after they have reconnected, so the connection ends.
func (c *conn) Cancel(_ uint16, consumer string) {
	c.Interrupt(fatal("Server cancelled subscription", "The subscription '%s' has ended: its queue was deleted, or an ack came too late.", consumer))
}
