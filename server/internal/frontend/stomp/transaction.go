package stomp

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// transactionBytes estimates the memory of an empty transaction.
const transactionBytes = 2 << 10

// transactions are a connection's open transactions.
type transactions struct {
	open map[string]*transaction
	held int // their memory
}

// transaction holds messages and acks until they are committed as one batch of the log.
type transaction struct {
	broker.Transaction
	name      string
	held      int
	receipts  []byte                      // for its SENDs, which are not on the disk before the commit
	settledTo map[*subscription]queue.Tag // see subscription.settledTo
}

// transaction returns the transaction that the frame names, or nil if it names none.
func (c *conn) transaction() (*transaction, error) {
	name := c.frame.Get("transaction")
	if name == nil {
		return nil, nil
	}
	if tx := c.transactions.open[string(name)]; tx != nil {
		return tx, nil
	}
	return nil, mistake("Bad transaction", "Invalid transaction identifier: %.100q\n", name)
}

func (c *conn) missingTransaction() error {
	return mistake("Missing transaction", "%q must include a 'transaction' header\n", c.frame.Command)
}

func (c *conn) begin() error {
	all, name := &c.transactions, c.frame.Text("transaction")
	switch {
	case name == "":
		return c.missingTransaction()
	case all.open[name] != nil:
		return fatal("Bad transaction", "The transaction %.100q has begun already\n", name)
	case all.open == nil:
		all.open = make(map[string]*transaction)
	}
	all.open[name] = &transaction{name: name, settledTo: make(map[*subscription]queue.Tag)}
	return c.hold(all.open[name])
}

// hold counts the memory of a transaction that has grown.
func (c *conn) hold(tx *transaction) error {
	now := transactionBytes + len(tx.name) + tx.Memory() + cap(tx.receipts)
	c.transactions.held += now - tx.held
	if tx.held = now; c.transactions.held > c.cfg.MaxHeld {
		return fatal("resource_error", "open transactions exceed the limit of %d bytes per connection", c.cfg.MaxHeld)
	}
	return nil
}

func (c *conn) publishIn(tx *transaction, m *message.Message) error {
	if _, err := c.session.PublishIn(&tx.Transaction, m); err != nil {
		return err
	}
	if id := c.frame.Get("receipt"); id != nil {
		tx.receipts = c.appendReceipt(tx.receipts, id)
	}
	return c.hold(tx)
}

func (c *conn) settleIn(tx *transaction, tags []queue.Tag, o queue.Outcome) error {
	for _, tag := range tags {
		tx.Settle(tag, o)
	}
	return c.hold(tx)
}

// end calls finish for the transaction that the frame names, and forgets it.
func (c *conn) end(finish func(*transaction) error) error {
	tx, err := c.transaction()
	if err != nil {
		return err
	} else if tx == nil {
		return c.missingTransaction()
	}
	delete(c.transactions.open, tx.name)
	c.transactions.held -= tx.held
	defer c.session.Discard(&tx.Transaction)
	return finish(tx)
}

func (c *conn) abort() error { return c.end(func(*transaction) error { return nil }) }

func (c *conn) commit() error {
	return c.end(func(tx *transaction) error {
		err := c.flush()
		if err == nil {
			err = c.WithRoom(func() error { return c.session.CommitTransaction(&tx.Transaction) })
		}
		if err == nil {
			c.reply(tx.receipts) // the commit has waited for the sync of its batch
			return nil
		}
		c.session.Unreserve()
		if errors.Is(err, broker.ErrTransactionOverflows) {
			return fatal(preconditionFailed, "a queue has no room for the transaction, so none of it was committed")
		}
		return err
	})
}
