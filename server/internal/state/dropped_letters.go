package state

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/segment"
)

// DroppedLetters counts the dead letters of one queue that were dropped for the same reason.
type DroppedLetters struct {
	Queue, Exchange string               // the source, and the exchange that it dead-letters to
	Cause           segment.RemovalCause // RemovedUnroutable, RemovedCycle or RemovedTargetFull
	Full            string               // the queue that had no room, if that is the cause
	Remedy          Remedy
}

// Remedy is the way to bring dropped dead letters back.
type Remedy uint8

const (
	// RescueLetters: the log has the dead letters as unroutable messages.
	RescueLetters Remedy = iota
	// UndoLetters: the messages have left their queue without a dead letter.
	UndoLetters
	// UndoDeletion: the messages were deleted with their queue.
	UndoDeletion
)

// Command returns the command line that brings the dead letters back.
func (d *DroppedLetters) Command(vhost string) string {
	command := "millrace rescue"
	switch {
	case d.Remedy == UndoLetters:
		command = "millrace undo --queue " + shellWord(d.Queue) + " --kind dead-letter"
	case d.Remedy == UndoDeletion:
		command = "millrace undo --queue " + shellWord(d.Queue) + " --kind delete"
	case d.Exchange != "":
		command += " --exchange " + shellWord(d.Exchange)
	}
	if vhost != "/" {
		command += " --vhost " + shellWord(vhost)
	}
	return command + " --yes"
}

// DropNotice is how many dead letters were dropped in one way, and have not been brought back.
type DropNotice struct {
	DroppedLetters
	Messages int
	at       int64 // of the last one, in ms
}

// DropNotices tells operators of a host's dropped dead letters. It is not stored: undo and rescue find the messages in the log.
type DropNotices struct {
	host *Host

	mu   sync.Mutex   // a leaf
	list []DropNotice // the most recently begun is last
}

// Add counts one dropped dead letter. The first of its kind is also logged, because a restart clears the notices.
func (n *DropNotices) Add(d DroppedLetters) {
	cfg := &n.host.of.cfg
	if n.count(d, cfg.Now()) {
		cfg.Logger.Warn("dead letters are being dropped; 'millrace attention' says how to bring them back",
			"vhost", n.host.Name, "queue", d.Queue, "exchange", d.Exchange, "cause", d.Cause.String())
	}
}

// count reports whether the drop is worth a line in the log. Once the list is full none is, or short-lived queues could flood the log.
func (n *DropNotices) count(d DroppedLetters, now int64) (first bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.expireLocked(now)
	if i := slices.IndexFunc(n.list, func(one DropNotice) bool { return one.DroppedLetters == d }); i >= 0 {
		n.list[i].Messages, n.list[i].at = n.list[i].Messages+1, now
		return false
	}
	first = len(n.list) < maxNotices
	n.list = append(n.list[max(len(n.list)+1-maxNotices, 0):], DropNotice{d, 1, now})
	return first
}

func (n *DropNotices) expireLocked(now int64) {
	n.list = slices.DeleteFunc(n.list, func(one DropNotice) bool { return one.Messages == 0 || now-one.at > noticeShownFor })
}

func (n *DropNotices) forget(before int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.list = slices.DeleteFunc(n.list, func(one DropNotice) bool { return one.at < before })
}

// Recent returns the notices of the last day.
func (n *DropNotices) Recent(now int64) []DropNotice {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.expireLocked(now)
	return slices.Clone(n.list)
}

// Undone subtracts the messages that an undo has restored to a queue.
func (n *DropNotices) Undone(queue string, remedy Remedy, messages int) {
	n.subtract(messages, func(d *DroppedLetters) bool { return d.Remedy == remedy && d.Queue == queue })
}

// Rescued subtracts the messages of an exchange that a rescue has routed.
func (n *DropNotices) Rescued(exchange string, messages int) {
	n.subtract(messages, func(d *DroppedLetters) bool { return d.Remedy == RescueLetters && d.Exchange == exchange })
}

func (n *DropNotices) subtract(messages int, from func(*DroppedLetters) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.list {
		if one := &n.list[i]; from(&one.DroppedLetters) {
			back := min(messages, one.Messages)
			one.Messages, messages = one.Messages-back, messages-back
		}
	}
}
