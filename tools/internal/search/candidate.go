package search

import (
	"bytes"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Clone returns a Term for another goroutine. t must not have been used yet.
func (t *Term) Clone() *Term { return new(*t) }

// mayMatch is the quick test on raw bytes. It never rejects a message that matches.
func (t *Term) mayMatch(p *segment.Publish, flags segment.Flags, header *amqp.Header, body []byte) bool {
	for range t.words {
		switch w, inKey := &t.words[t.missing], &t.inKeys[t.missing]; {
		case w.mayBeIn(p.Keys), w.mayBeIn(p.Header), w.mayBeIn(body), w.slashes && inKey.mayBeIn(p.Keys):
		case w.binary != nil && w.binaryProbe.mayBeIn(p.Header) && bytes.Contains(p.Header, w.binary):
		case w.scalar && t.mayBeInScalars(w, header, flags):
		default:
			return false
		}
		t.missing = (t.missing + 1) % len(t.words)
	}
	return true
}

// mayBeInScalars looks for a word in the headers that are not stored as text.
func (t *Term) mayBeInScalars(w *word, header *amqp.Header, flags segment.Flags) bool {
	table, ok := header.Headers()
	if ok && flags&segment.FlagAMQP1 != 0 {
		return true
	}
	for s := table.Scan(); s.Next(); {
		switch v := s.Value(); v.Type {
		case 'S':
		case 'F', 'A':
			return true
		default:
			if w.mayBeIn(t.text(v)) {
				return true
			}
		}
	}
	return false
}
