package message

import (
	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// WasMoved reports whether a stored message has come from another queue. Federation stores its copies of a publish with the same flag as a
// move. They do not count, so that the copies from two paths are still duplicates of each other.
func WasMoved(header []byte, flags segment.Flags) bool {
	if flags&segment.FlagDeadLettered != 0 {
		return true
	}
	if flags&segment.FlagMoved == 0 {
		return false
	}
	h, err := amqp.ParseHeader(header)
	if err != nil {
		return false
	}
	table, _ := h.Headers()
	_, federated, _ := table.Lookup(trail.Header)
	return !federated
}

// hasDied reports whether a stored message is a dead letter. One from another broker or an archive has only its headers to show that.
func hasDied(h *amqp.Header, flags segment.Flags) bool {
	return flags&segment.FlagDeadLettered != 0 || flags&segment.FlagMoved != 0 && DeathReason(h) != ""
}
