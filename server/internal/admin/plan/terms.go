package plan

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
)

// maxBounds keeps a token small enough for an HTTP header. The steps of a longer plan share bounds.
const maxBounds = 64

// Terms are the part of a plan to which its apply is held.
type Terms struct {
	UpTo   segment.LSN `json:"u"`
	Choice string      `json:"c,omitzero"`
	Undo   api.Reach   `json:"r,omitzero"`
	// Shared means that each bound covers all steps whose hashes have the same remainder.
	Shared bool `json:"s,omitzero"`
	// Bounds has the key, the digest and the messages of each bound, as uvarints.
	Bounds []byte `json:"b"`
}

// bound limits one step, or several.
type bound struct {
	digest   uint64 // the sum of the steps' hashes
	messages int
	step     *api.Step // one of them
}

// Terms returns the terms of a dry run.
func (p *Plan) Terms() Terms {
	t := Terms{UpTo: p.UpTo, Choice: p.Choice, Undo: p.Undo.Reach, Shared: len(p.Steps) > maxBounds}
	for key, b := range boundsOf(p, t.Shared) {
		for _, n := range []uint64{key, b.digest - key, uint64(b.messages)} { // the difference is 0 unless the bound is shared
			t.Bounds = binary.AppendUvarint(t.Bounds, n)
		}
	}
	return t
}

func boundsOf(p *Plan, shared bool) map[uint64]bound {
	all := make(map[uint64]bound)
	h := fnv.New64a()
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Kind == api.Skips {
			continue
		}
		h.Reset()
		for _, part := range [...]string{string(s.Kind), s.Verb, s.VHost, s.Object, s.ID} {
			_, _ = io.WriteString(h, part) // a hash never fails
			_, _ = h.Write([]byte{0})
		}
		hash := h.Sum64()
		key := hash
		if shared {
			key = hash >> 32 % maxBounds
		}
		b := all[key]
		all[key] = bound{b.digest + hash, b.messages + s.Messages, s}
	}
	return all
}

// Exceeded says how a later dry run goes beyond the terms, or returns "". Fewer messages or steps are within them, except that a shared
// bound notices any change of its steps. With mayGrow, the steps may have more messages.
func (t *Terms) Exceeded(now *Plan, mayGrow bool) string {
	agreed := make(map[uint64]bound)
	for rest := t.Bounds; len(rest) > 0; {
		var numbers [3]uint64
		for i := range numbers {
			n, size := binary.Uvarint(rest)
			if size <= 0 {
				return "the token is damaged"
			}
			numbers[i], rest = n, rest[size:]
		}
		agreed[numbers[0]] = bound{digest: numbers[0] + numbers[1], messages: int(numbers[2])}
	}
	var reasons []string
	for key, b := range boundsOf(now, t.Shared) {
		before, known := agreed[key]
		switch same := known && before.digest == b.digest; {
		case same && (mayGrow || b.messages <= before.messages):
		case t.Shared && same:
			reasons = append(reasons, "it now affects more messages")
		case t.Shared:
			reasons = append(reasons, "it now affects other objects")
		case same:
			reasons = append(reasons, fmt.Sprintf("%s, where the plan had %s", sentence(b.step, true), units.Count(before.messages, "message")))
		default:
			reasons = append(reasons, sentence(b.step, true)+", and that object is new or has changed")
		}
	}
	switch {
	case len(reasons) > 0:
		return slices.Min(reasons)
	case rank(now.Undo.Reach) > max(rank(t.Undo), rank(api.FullUndo)):
		return "less of it can be undone now"
	}
	return ""
}
