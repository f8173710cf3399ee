package search

import (
	"bytes"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Clone returns a Term for another goroutine. t must not have been used yet.
func (t *Term) Clone() *Term { return new(*t) }

// Excludes reports true if the bytes of a publish prove that it is one message, which does not match. It looks only for the word that
// [Term.In] has missed last.
func (t *Term) Excludes(r segment.Record) bool {
	p, err := r.Publish()
	if err != nil || len(t.words) == 0 || r.IsBundle() || !t.decoder.IsPlain(p.Header, p.Body) {
		return false
	}
	w := &t.words[t.missing]
	if t.mayBeIn(w, r.Payload()) || w.slashes && t.mayBeIn(&t.inKeys[t.missing], p.Keys) || w.binary != nil && w.binaryProbe.mayBeIn(p.Header) {
		return false
	}
	if !w.scalar {
		return true
	}
	header, err := amqp.ParseHeader(p.Header)
	return err != nil || !t.mayBeInScalars(w, &header, r.Flags())
}

// mayMatch is the quick test of a message with its decoded body. It never rejects a message that matches.
func (t *Term) mayMatch(p *segment.Publish, flags segment.Flags, header *amqp.Header, body []byte) bool {
	for range t.words {
		switch w, inKey := &t.words[t.missing], &t.inKeys[t.missing]; {
		case t.mayBeIn(w, p.Keys), t.mayBeIn(w, p.Header), t.mayBeIn(w, body), w.slashes && t.mayBeIn(inKey, p.Keys):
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
			if t.mayBeIn(w, t.text(v)) {
				return true
			}
		}
	}
	return false
}

// mayBeIn reports false only if no reading of text has a word.
func (t *Term) mayBeIn(w *word, text []byte) bool {
	if w.mayBeIn(text) {
		return true
	}
	// A ligature has fewer bytes than its letters, but never half as many.
	return t.options.Normalized && (w.spaces || bodies.AnyEncodedRun(text, utf8.RuneCount(w.text)/2, func(run []byte) bool { return t.contains(w, run) }))
}
