package e2e_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func connectAMQP1(t *testing.T, b *brokertest.Broker) *amqp1test.Conn {
	t.Helper()
	nc, err := net.Dial("tcp", b.Address(t))
	check(t, err)
	return amqp1test.Connect(t, nc, amqp1test.Options{})
}

// TestT73TransactionsAreWholeAfterCrashes kills the broker while an AMQP 1.0 client commits (A1-TX-08). Transaction n consumes the token
// n-1, publishes the token n, and publishes n to two more queues. After a restart, all three queues must agree on the last transaction,
// which is the last that was accepted or the one after it.
func TestT73TransactionsAreWholeAfterCrashes(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--segment-size", "256KiB")
	c := connectAMQP1(t, b)
	token := c.DeclareQueue("token", nil)
	copies := []string{c.DeclareQueue("classic", nil), c.DeclareQueue("quorum", amqp1test.Strings("x-queue-type", "quorum"))}
	c.Begin().Sender(token).Publish(amqp1test.Data(transactionBody(0)))

	rounds, committed := (*crashRounds+1)/2, 0
	for round := range rounds {
		committed = commitUntilKilled(t, b, c, committed, token, copies)
		if round%3 == 1 { // recover from the log alone
			check(t, os.RemoveAll(filepath.Join(b.Dir, "index")))
		}
		b = brokertest.Start(t, b.Dir, "--segment-size", "256KiB")
		c = connectAMQP1(t, b)
		tokens := readyBodies(c, token)
		if slices.Equal(tokens, []string{transactionBody(committed + 1)}) {
			committed++
		} else if !slices.Equal(tokens, []string{transactionBody(committed)}) {
			t.Fatalf("round %d: the tokens are %.8q after %d accepted transactions", round, tokens, committed)
		}
		var want []string
		for n := range committed {
			want = append(want, transactionBody(n+1))
		}
		for _, address := range copies {
			if got := readyBodies(c, address); !slices.Equal(got, want) {
				t.Fatalf("round %d: %s has %.8q after %d transactions", round, address, got, committed)
			}
		}
	}
	c.Close()
	t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, 0 lost", rounds, rounds, committed)
}

func transactionBody(n int) string { return fmt.Sprint(n, strings.Repeat(" ", 2000)) }

// readyBodies returns the bodies of a queue's messages, and leaves them there.
func readyBodies(c *amqp1test.Conn, address string) (bodies []string) {
	s := c.Begin()
	defer s.End()
	for _, d := range s.Receiver(address).Drain(1 << 20) {
		bodies = append(bodies, d.Body())
		d.Settle(amqp1.State{Code: amqp1.CodeReleased}) // an unsettled delivery would count towards a quorum queue's delivery limit
	}
	return bodies
}

// commitUntilKilled continues after transaction last, kills the broker soon after sending a discharge, and returns the last one accepted.
func commitUntilKilled(t *testing.T, b *brokertest.Broker, c *amqp1test.Conn, last int, token string, copies []string) int {
	s := c.Begin()
	coordinator, tokens := s.Coordinator(), s.Receiver(token)
	senders := []*amqp1test.Link{s.Sender(copies[0]), s.Sender(token), s.Sender(copies[1])}
	killed := make(chan struct{})
	err := c.Try(func() {
		for fatal := last + 1 + rand.IntN(10); ; last++ {
			txn := coordinator.Declare()
			tokens.Take().Settle(amqp1.State{Code: amqp1.CodeAccepted, TxnID: txn})
			for _, l := range senders {
				l.SendIn(txn, amqp1test.Data(transactionBody(last+1)))
			}
			if last == fatal {
				time.AfterFunc(rand.N(time.Millisecond), func() {
					b.Kill()
					close(killed)
				})
			}
			if state := coordinator.Discharge(txn, false); state.Code != amqp1.CodeAccepted {
				t.Fatalf("transaction %d is %s: %v", last+1, state.Code, state.Error)
			}
		}
	})
	if !errors.Is(err, amqp1test.ErrHungUp) {
		t.Fatalf("%v\n%s", err, c.History())
	}
	brokertest.Await(t, "kill", killed)
	return last
}
