package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// Each transaction publishes one message to a classic queue, and one through an exchange to that queue and a quorum queue. An XA branch also
// accepts tokens, and publishes each again with the next number.
const (
	tokenQueue  = "tokens"
	tokenCount  = 48
	tokensTaken = 2
)

var resultQueues = []string{"classic", "quorum"}

var resultRoutes = [...]struct{ exchange, key string }{{"", "classic"}, {"amq.fanout", ""}}

// token is a message of tokenQueue.
type token struct{ family, number int }

const tokenFormat = "token %d/%d"

func (k token) message() *amqp010test.Message {
	return amqp010test.Persistent("", tokenQueue, fmt.Sprintf(tokenFormat, k.family, k.number))
}

func tokenOf(d *amqp010test.Delivery) (k token, err error) {
	if _, err := fmt.Sscanf(string(d.Body), tokenFormat, &k.family, &k.number); err != nil {
		return k, fmt.Errorf("%w: %q is no token", errWrongAnswer, d.Body)
	}
	return k, nil
}

// resultBody is long enough to fill a segment every few rounds.
func resultBody(id string, part int) string {
	return fmt.Sprint(id, " ", part, strings.Repeat(" ", 400))
}

var errWrongAnswer = errors.New("wrong answer")

// isWrongAnswer tells a fault of the broker from the end of a connection.
func isWrongAnswer(err error) bool {
	refused, _ := errors.AsType[*amqp.Error](err)
	return errors.Is(err, errWrongAnswer) || errors.Is(err, amqp010test.ErrTimeout) || amqp010test.ErrorCode(err) != 0 ||
		refused != nil && refused.Server && refused.Code != amqp.ConnectionForced
}

// inSession runs work in a session of a new AMQP 0-10 connection.
func inSession(address string, work func(*amqp010test.Session) error) error {
	c, err := amqp010test.Dial(address, amqp010test.Options{Timeout: brokertest.Timeout})
	if err != nil {
		return err
	}
	defer c.Abort()
	s, err := c.Attach("branches")
	if err == nil {
		err = work(s)
	}
	if err == nil {
		err = s.Detach() // which returns its messages
	}
	return err
}

func declareBranchQueues(t *testing.T, target branchTarget) {
	despiteElections(t, target, func(address string) error {
		return inSession(address, func(s *amqp010test.Session) error {
			tokens := make([]*amqp010test.Message, tokenCount)
			for family := range tokens {
				tokens[family] = token{family: family}.message()
			}
			return cmp.Or(s.Run(
				&amqp010.QueueDeclare{Queue: tokenQueue, Durable: true},
				&amqp010.QueuePurge{Queue: tokenQueue},
				&amqp010.QueueDeclare{Queue: "classic", Durable: true},
				&amqp010.QueueDeclare{Queue: "quorum", Durable: true, Arguments: amqp010.MapOf(map[string]any{"x-queue-type": "quorum"})},
				&amqp010.ExchangeBind{Queue: "classic", Exchange: "amq.fanout"},
				&amqp010.ExchangeBind{Queue: "quorum", Exchange: "amq.fanout"},
			), s.Publish(tokens...))
		})
	})
}

// coordinator plays XA branches.
type coordinator struct {
	*amqp010test.Session
	cut *branchCut
}

func (tx *branchEntry) xid() amqp010.Xid {
	return amqp010.Xid{Format: 1, GlobalID: tx.id, BranchID: "b"}
}

// coordinate begins and decides branches until the cut has come.
func coordinate(address string, l *branchLedger, cut *branchCut) error {
	return inSession(address, func(s *amqp010test.Session) error {
		c, err := coordinator{s, cut}, s.Run(&amqp010.DtxSelect{})
		for err == nil && !cut.fired.Load() {
			if tx := l.takeSome(true); tx != nil {
				err = c.decide(tx)
			} else {
				err = c.play(l.begin(true), l)
			}
		}
		return err
	})
}

func (c coordinator) play(tx *branchEntry, l *branchLedger) error {
	if err := c.work(tx); err != nil {
		return err
	}
	if tx.commits && rand.IntN(3) == 0 {
		tx.onePhase = true
		return c.write(xaOnePhase, &amqp010.DtxCommit{Xid: tx.xid(), OnePhase: true}, &tx.decision)
	}
	if err := c.write(xaPrepare, &amqp010.DtxPrepare{Xid: tx.xid()}, &tx.prepare); err != nil || l.leavesOpen() {
		return err
	}
	return c.decide(tx)
}

func (c coordinator) work(tx *branchEntry) error {
	if err := c.write("", &amqp010.DtxStart{Xid: tx.xid()}, new(progress)); err != nil {
		return err
	}
	deliveries, err := c.Fetch(tokenQueue, tokensTaken)
	if err != nil {
		return err
	}
	var messages []*amqp010test.Message
	var ids []uint32
	for _, d := range deliveries {
		k, err := tokenOf(d)
		if err != nil {
			return err
		}
		tx.tokens, ids, messages = append(tx.tokens, k), append(ids, d.ID), append(messages, token{k.family, k.number + 1}.message())
	}
	for part, to := range resultRoutes {
		messages = append(messages, amqp010test.Persistent(to.exchange, to.key, resultBody(tx.id, part)))
	}
	return cmp.Or(c.Accept(ids...), c.Publish(messages...), c.write("", &amqp010.DtxEnd{Xid: tx.xid()}, new(progress)))
}

func (c coordinator) decide(tx *branchEntry) error {
	if tx.commits {
		return c.write(xaCommit, &amqp010.DtxCommit{Xid: tx.xid()}, &tx.decision)
	}
	return c.write(xaRollback, &amqp010.DtxRollback{Xid: tx.xid()}, &tx.decision)
}

// write runs a command that must answer xa-ok, and notes how far it has come.
func (c coordinator) write(kind branchWrite, command amqp010.Method, p *progress) error {
	var id uint32
	return c.cut.around(kind, func() (err error) {
		*p = unanswered
		id, err = c.Start(command)
		return err
	}, func() error {
		result, err := c.Wait(id)
		if err != nil {
			return fmt.Errorf("%T%+v: %w", command, command, err)
		}
		if r, ok := result.(*amqp010.XAResult); !ok || r.Status != amqp010.XAOK {
			return fmt.Errorf("%w to %T%+v: %+v", errWrongAnswer, command, command, result)
		}
		*p = answered
		return nil
	})
}

// heldProducer plays transactional messages over AMQP 0-9-1.
type heldProducer struct {
	*amqp.Channel
	closed chan *amqp.Error
	cut    *branchCut
}

func asProducer(address string, cut *branchCut, work func(heldProducer) error) error {
	conn, err := amqp.Dial("amqp://guest:guest@" + address + "/")
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		return err
	}
	return work(heldProducer{ch, ch.NotifyClose(make(chan *amqp.Error, 1)), cut})
}

// produceHeld publishes and decides transactional messages until the cut has come.
func produceHeld(address string, l *branchLedger, cut *branchCut) error {
	return asProducer(address, cut, func(p heldProducer) (err error) {
		for err == nil && !cut.fired.Load() {
			tx := l.takeSome(false)
			if tx == nil {
				tx = l.begin(false)
				if err = p.hold(tx); err != nil || l.leavesOpen() {
					continue
				}
			}
			err = p.decide(tx, tx.commits)
		}
		return err
	})
}

func (p heldProducer) hold(tx *branchEntry) error {
	tx.prepare = unanswered
	for part, to := range resultRoutes {
		if err := p.write(heldPublish, to.exchange, to.key, tx.id, resultBody(tx.id, part)); err != nil {
			return err
		}
	}
	tx.prepare = answered
	return nil
}

func (p heldProducer) decide(tx *branchEntry, commit bool) error {
	kind, key := heldRollback, "rollback"
	if commit {
		kind, key = heldCommit, "commit"
	}
	tx.decision = max(tx.decision, unanswered)
	err := p.write(kind, "amq.transaction", key, tx.id, "")
	if err == nil {
		tx.decision = answered
	}
	return err
}

// write publishes a message of a transaction, and waits for its confirm.
func (p heldProducer) write(kind branchWrite, exchange, key, id, body string) error {
	var confirm *amqp.DeferredConfirmation
	return p.cut.around(kind, func() (err error) {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-transaction-id": id}, Body: []byte(body)}
		if confirm, err = p.PublishWithDeferredConfirm(exchange, key, false, false, m); err != nil {
			return fmt.Errorf("%s %s: %v", kind, id, err)
		}
		return nil
	}, func() error {
		if confirm.Wait() {
			return nil
		}
		if !p.IsClosed() {
			return fmt.Errorf("%w to %s %s: a nack", errWrongAnswer, kind, id)
		}
		return fmt.Errorf("%s %s: %w", kind, id, cmp.Or(<-p.closed, amqp.ErrClosed))
	})
}

// repeatDecisions sends decisions again, which must be harmless. It contradicts the last one, which must be refused.
func repeatDecisions(address string, decided []*branchEntry) error {
	if len(decided) == 0 {
		return nil
	}
	return asProducer(address, &branchCut{}, func(p heldProducer) (err error) {
		for _, tx := range decided {
			if err == nil {
				err = p.decide(tx, tx.commits)
			}
		}
		if err != nil {
			return err
		}
		last := decided[len(decided)-1]
		err = p.decide(last, !last.commits)
		if refused, ok := errors.AsType[*amqp.Error](err); ok && refused.Code == amqp.PreconditionFailed {
			return nil
		}
		return cmp.Or(err, fmt.Errorf("%w: %s has been decided both ways", errWrongAnswer, last.id))
	})
}

// decideAll decides the open transactions of a ledger that has just been checked.
func decideAll(address string, l *branchLedger) error {
	return inSession(address, func(s *amqp010test.Session) error {
		return asProducer(address, &branchCut{}, func(p heldProducer) (err error) {
			for _, tx := range l.live {
				if err == nil && tx.xa {
					err = coordinator{s, p.cut}.decide(tx)
				} else if err == nil {
					err = p.decide(tx, tx.commits)
				}
			}
			return err
		})
	})
}
