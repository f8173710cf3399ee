//go:build linux

package main

import (
	"errors"
	"strings"
	"testing"
)

// sendThree sends three messages on one connection, and confirms them.
func sendThree(t *testing.T, f *flow) (sent []message) {
	t.Helper()
	for range 3 {
		s := f.send(new(node), 1)
		wantError(t, f.confirm(s), "")
		sent = append(sent, s.message)
	}
	return sent
}

// wantError checks that err contains text, or that it is nil if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

func TestAMissingConfirmedMessageIsLostUnlessItsFlowIsLossy(t *testing.T) {
	for lossy, want := range map[bool]uint64{false: 2, true: 0} {
		f := &flow{name: "f", lossy: lossy}
		sent := sendThree(t, f)
		b := f.barrier()
		wantError(t, f.deliver(sent[1], false), "")
		if b.confirmedSince() || b.deliveredSince() {
			t.Error("an older message passes the barrier")
		}
		wantError(t, f.deliver(sendThree(t, f)[0], false), "")
		if !b.confirmedSince() || !b.deliveredSince() {
			t.Error("a newer message does not pass the barrier")
		}
		if lost, err := b.check(); lost != want || errors.Is(err, errLost) == lossy {
			t.Errorf("lossy %v: %d lost with error %v, want %d", lossy, lost, err, want)
		}
	}
}

func TestOnlyOneDeliveryMayLackTheRedeliveredFlag(t *testing.T) {
	f := &flow{name: "f"}
	m := sendThree(t, f)[0]
	wantError(t, f.deliver(m, false), "")
	wantError(t, f.deliver(m, true), "")
	wantError(t, f.deliver(m, false), "doubled")
}

func TestAMessageAcceptedInATransactionMustNotReturn(t *testing.T) {
	f := &flow{name: "f"}
	m := sendThree(t, f)[0]
	wantError(t, f.deliver(m, false), "")
	f.consume(m)
	wantError(t, f.deliver(m, true), "delivered again")
}

func TestOnlyAnUnconfirmedMessageOfAnEarlierConnectionMayComeLate(t *testing.T) {
	f, via := &flow{name: "f"}, new(node)
	confirmed, abandoned, overtaken, newest := f.send(via, 1), f.send(via, 1), f.send(via, 2), f.send(via, 2)
	wantError(t, f.confirm(confirmed), "")
	wantError(t, f.deliver(newest.message, false), "")
	wantError(t, f.deliver(abandoned.message, false), "")
	wantError(t, f.deliver(confirmed.message, true), "wrong order")
	wantError(t, f.deliver(overtaken.message, true), "wrong order")
}

func TestTransactionsAreAllOrNothing(t *testing.T) {
	left, right, via := &flow{name: "left"}, &flow{name: "right"}, new(node)
	left.twin, right.twin = right, left
	right.send(via, 1)
	wantError(t, left.deliver(left.send(via, 1).message, false), "")
	_, err := right.barrier().check()
	wantError(t, err, "not atomic")

	s := left.send(via, 1)
	left.rollBack(s)
	wantError(t, left.deliver(s.message, false), "not committed")
}

func TestAConfirmIsWrongOnlyWithinOnePeriodWithoutMajority(t *testing.T) {
	f, via := &flow{name: "f"}, new(node)
	before := f.send(via, 1)
	via.minority[0].Store(1)
	during, late := f.send(via, 1), f.send(via, 1)
	wantError(t, f.confirm(before), "")
	wantError(t, f.confirm(during), "without a majority")
	via.minority[0].Store(2)
	wantError(t, f.confirm(late), "")
}

func TestStreamOffsetsMayNotChangeOrSkip(t *testing.T) {
	var s streamLedger
	for i, c := range []struct {
		offset int64
		number uint32
		isNew  bool
		err    string
	}{{0, 1, true, ""}, {1, 2, true, ""}, {0, 1, false, ""}, {1, 3, false, "is now"}, {3, 4, false, "want one from 0 to 2"}} {
		isNew, err := s.deliver(c.offset, message{number: c.number})
		wantError(t, err, c.err)
		if isNew != c.isNew {
			t.Errorf("delivery %d is new: %v, want %v", i, isNew, c.isNew)
		}
	}
}

func TestAChangedBodyIsNoticed(t *testing.T) {
	want := message{"f", "/", 7, 2}
	body := want.body()
	if got, err := parseMessage(body); got != want || err != nil {
		t.Errorf("got %v and error %v, want %v", got, err, want)
	}
	body[len(body)-1] ^= 1
	_, err := parseMessage(body)
	wantError(t, err, "never published")
}
