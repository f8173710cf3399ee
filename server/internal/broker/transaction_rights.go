package broker

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// written lists where a transaction has published, so that its commit can check the permissions again.
type written struct {
	// The permissions at the first publish.
	permits    *access.Cache
	generation uint64

	keys []byte // exchange, routing key and exact topic in turn, each after its length as a uvarint
	last int    // offset of the last exchange in keys
}

// noteWrite records a message that permits has allowed at a generation of access.
func (tx *transaction) noteWrite(permits *access.Cache, generation uint64, p *message.Message, copies [][]byte) {
	if w := &tx.written; w.permits == nil {
		w.permits, w.generation = permits, generation
	}
	tx.written.add(p, copies)
}

// add records a message. copies are the keys of its CC and BCC headers.
func (w *written) add(p *message.Message, copies [][]byte) {
	exchange, key := p.Keys.Split()
	if len(p.ExtraKeys) > 0 { // as in mayWriteTopics
		w.addKey(exchange, nil, p.ExtraKeys[0])
	} else {
		w.addKey(exchange, key, nil)
	}
	for _, key := range copies {
		w.addKey(exchange, key, nil)
	}
}

func (w *written) addKey(exchange, key, topic []byte) {
	start := len(w.keys)
	for _, name := range [...][]byte{exchange, key, topic} {
		w.keys = append(binary.AppendUvarint(w.keys, uint64(len(name))), name...)
	}
	if bytes.Equal(w.keys[w.last:start], w.keys[start:]) {
		w.keys = w.keys[:start]
	} else {
		w.last = start
	}
}

func (w *written) size() int { return len(w.keys) }

func (w *written) reset() {
	const keepBytes = 1 << 10
	if *w = (written{keys: w.keys[:0]}); cap(w.keys) > keepBytes {
		w.keys = nil
	}
}

// recheck refuses a transaction with a message that the user may no longer publish. Errors are *refusal.Error.
func (w *written) recheck(c *Connection) error {
	if c.Rights.expired() {
		return LoginExpired
	}
	if w.permits == c.Permits && w.generation == c.Permits.Generation() {
		return nil
	}
	return w.check(c.vhost, c.Permits)
}

// check refuses unless permits allows all that was written. Errors are *refusal.Error.
func (w *written) check(vh *VHost, permits *access.Cache) error {
	caller := topology.Caller{Host: vh.Host, Permits: permits}
	rest := w.keys
	next := func() string {
		size, n := binary.Uvarint(rest)
		name := rest[n:][:size]
		rest = rest[n+len(name):]
		return string(name)
	}
	for len(rest) > 0 {
		exchange, key, topic := next(), next(), next()
		err := permits.Check(access.Write, access.Exchange(exchange))
		switch {
		case err != nil:
		case topic != "":
			err = vh.mayWriteAsTopic(permits, exchange, topic)
		case caller.RestrictsTopics(exchange):
			err = permits.CheckTopic(access.Write, exchange, key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
