package server

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// Transactions has the settings of transactional messages, and the limits that they share with prepared XA branches. Zero values mean
// defaults.
type Transactions struct {
	// IgnoreHeaders disables transactional messages, so that x-transaction-id is an ordinary header.
	IgnoreHeaders bool
	// CheckAfter is the time before a transaction's first check-back. Each further interval is twice as long, up to an hour.
	CheckAfter time.Duration
	// Checks is the number of check-backs for a transaction.
	Checks int
	// OutcomeTime is how long the outcome of a transactional message is remembered at most.
	OutcomeTime time.Duration
	// MaxOpen limits the open transactions of each virtual host. MaxMessages and MaxSize, in bytes, limit one transaction.
	MaxOpen, MaxMessages int
	MaxSize              int64
}

// DefaultTransactions returns the values that zero stands for.
func DefaultTransactions() Transactions {
	return Transactions{
		CheckAfter: broker.DefaultCheckAfter, Checks: broker.DefaultChecks, OutcomeTime: broker.DefaultOutcomeTime,
		MaxOpen: broker.DefaultMaxBranches, MaxMessages: broker.DefaultMaxBranchMessages, MaxSize: broker.DefaultMaxBranchBytes,
	}
}

// maxChecks is the largest number of check-backs. At one an hour they last for more than a year.
const maxChecks = 10_000

// Validate reports all errors in the settings together.
func (t Transactions) Validate() error {
	var faults []error
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"time before a transaction's first check-back", t.CheckAfter}, {"time for which outcomes of transactions are remembered", t.OutcomeTime}} {
		if d.value != 0 && d.value < time.Millisecond {
			faults = append(faults, fmt.Errorf("%s is %v; it must be at least 1ms", d.name, d.value))
		}
	}
	for _, n := range []struct {
		name        string
		value, most int64
	}{
		{"number of check-backs", int64(t.Checks), maxChecks},
		{"maximum number of open transactions", int64(t.MaxOpen), math.MaxInt32},
		{"maximum number of messages in a transaction", int64(t.MaxMessages), broker.MostBranchMessages},
		{"maximum size of a transaction in bytes", t.MaxSize, broker.MostBranchBytes},
	} {
		if n.value < 0 || n.value > n.most {
			faults = append(faults, fmt.Errorf("%s is %d; it must be between 1 and %d", n.name, n.value, n.most))
		}
	}
	return errors.Join(faults...)
}
