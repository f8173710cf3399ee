package state

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Declarer returns the user who declared a queue. The name is empty if no client did.
func Declarer(d *queue.Declaration) access.Identity {
	return access.Identity{Name: d.User, Backend: d.UserBackend, ID: d.UserID}
}

// appendDeclarer appends the fields that name the user who declared a queue or an exchange.
func appendDeclarer(dst []byte, by access.Identity) []byte {
	if by.Name != "" {
		dst = amqp.AppendTextField(dst, "user", by.Name)
	}
	if by.Backend != "" {
		dst = amqp.AppendTextField(dst, "user_backend", by.Backend)
	}
	if by.ID != 0 {
		dst = amqp.AppendInt64Field(dst, "user_id", int64(by.ID))
	}
	return dst
}

func readDeclarer(f *schema.Fields) access.Identity {
	return access.Identity{
		Name: schema.Optional[string](f, "user"), Backend: schema.Optional[string](f, "user_backend"), ID: uint64(f.OptionalInt("user_id")),
	}
}

// declarers counts each user's queues, for the per-user limit. Its lock is a leaf.
type declarers struct {
	sync.Mutex
	byUser map[string]*declarer
}

type declarer struct {
	user   string
	queues int
}

// add counts a queue and returns a shared copy of the user's name. Otherwise each queue would have its own after a restart.
func (d *declarers) add(user string) string {
	if user == "" {
		return ""
	}
	d.Lock()
	defer d.Unlock()
	by := d.byUser[user]
	if by == nil {
		if d.byUser == nil {
			d.byUser = make(map[string]*declarer)
		}
		by = &declarer{user: user}
		d.byUser[user] = by
	}
	by.queues++
	return by.user
}

func (d *declarers) remove(user string) {
	d.Lock()
	defer d.Unlock()
	if by := d.byUser[user]; by != nil {
		if by.queues--; by.queues == 0 {
			delete(d.byUser, user)
		}
	}
}

// QueuesOf returns how many queues a user has declared, in all virtual hosts.
func (s *State) QueuesOf(user string) int {
	n := 0
	for _, h := range s.Hosts() {
		h.declarers.Lock()
		if by := h.declarers.byUser[user]; by != nil {
			n += by.queues
		}
		h.declarers.Unlock()
	}
	return n
}
