package schema

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
)

// BranchID names a branch of a transaction within its virtual host: an XA branch, or a transactional message. IDs are comparable. The
// zero value names nothing.
type BranchID struct {
	key string // as the log has it: a tag, a number, two texts with their lengths, and a text without
}

// The first byte of an ID.
const (
	tagXA      = 'x'
	tagMessage = 'm'
)

// BranchUser identifies a user: by the name, the backend that knows it, and the ID that the broker gives its own users.
type BranchUser struct {
	Name    string
	Backend string
	ID      uint64
}

// XID returns the ID of an XA branch.
func XID(format uint32, global, branch string) BranchID {
	return makeID(tagXA, uint64(format), global, "", branch)
}

// MessageID returns the ID of a user's transactional message.
func MessageID(user BranchUser, id string) BranchID {
	return makeID(tagMessage, user.ID, user.Name, user.Backend, id)
}

func makeID(tag byte, number uint64, first, second, last string) BranchID {
	var room [128]byte
	key := binary.AppendUvarint(append(room[:0], tag), number)
	return BranchID{string(append(uvarint.AppendBytes(uvarint.AppendBytes(key, first), second), last...))}
}

// parts is the inverse of makeID. ok is false if makeID would not have made the key.
func (id BranchID) parts() (number uint64, first, second, last string, ok bool) {
	if id.key == "" {
		return 0, "", "", "", false
	}
	last, ok = id.key[1:], true
	next := func() uint64 {
		v, n := binary.Uvarint([]byte(last[:min(len(last), binary.MaxVarintLen64)]))
		if n <= 0 || n > 1 && last[n-1] == 0 {
			ok = false
			return 0
		}
		last = last[n:]
		return v
	}
	text := func() (s string) {
		size := next()
		if size > uint64(len(last)) {
			ok = false
			return ""
		}
		s, last = last[:size], last[size:]
		return s
	}
	number, first, second = next(), text(), text()
	ok = ok && (id.key[0] == tagMessage || id.key[0] == tagXA && number>>32 == 0 && second == "")
	return number, first, second, last, ok
}

// IsXA reports whether the ID is that of an XA branch.
func (id BranchID) IsXA() bool { return id.key != "" && id.key[0] == tagXA }

// XID returns the parts of an XA branch's ID.
func (id BranchID) XID() (format uint32, global, branch string) {
	number, global, _, branch, _ := id.parts()
	return uint32(number), global, branch
}

// Message returns the parts of a transactional message's ID.
func (id BranchID) Message() (user BranchUser, name string) {
	user.ID, user.Name, user.Backend, name, _ = id.parts()
	return user, name
}

// Len returns the bytes that the ID takes.
func (id BranchID) Len() int { return len(id.key) }

// String returns the ID for people, as in `xid 1:"order-7":"a"` or `"order-7" of user "shop" #3`. Different IDs give different texts.
func (id BranchID) String() string {
	if id.IsXA() {
		format, global, branch := id.XID()
		return fmt.Sprintf("xid %d:%q:%q", format, global, branch)
	}
	user, name := id.Message()
	var text strings.Builder
	fmt.Fprintf(&text, "%q of user %q", name, user.Name)
	if user.Backend != "" {
		text.WriteString(" at " + strconv.Quote(user.Backend))
	}
	if user.ID != 0 {
		fmt.Fprintf(&text, " #%d", user.ID)
	}
	return text.String()
}
