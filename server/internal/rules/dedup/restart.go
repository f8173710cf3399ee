package dedup

// A producer that starts counting again under its old name has all its messages dropped. It looks like one that resends, except that it
// goes back to its very first number, and with another message.

// longResend is how many messages a producer would hardly send again from its first one on.
const longResend = 100

// firstMessage is the first that a producer sent.
type firstMessage struct {
	sequence int64
	sum      uint32 // of its body
	summed   bool   // the sum is not in the log
}

func firstOf(r *Record) firstMessage {
	lowest := r.Keys[0].Value
	for _, s := range r.Seen {
		lowest = min(lowest, s.From)
	}
	return firstMessage{sequence: lowest}
}

// firstSender returns the producer whose first message had the key, or nil.
func firstSender(window Window, k Key) *producer {
	if w, ok := window.(*producers); ok {
		if p := w.byName[k.Fingerprint]; p != nil && p.first.sequence == k.Value {
			return p
		}
	}
	return nil
}

// NoteBody remembers the checksum of a message whose key was just added, if it is its producer's first.
func NoteBody(window Window, k Key, sum func() uint32) {
	if p := firstSender(window, k); p != nil {
		p.first.sum, p.first.summed = sum(), true
	}
}

// Restarted reports whether a duplicate suggests that its producer has started counting again, and returns the highest number so far.
func Restarted(window Window, k Key, sum func() uint32) (highest int64, restarted bool) {
	p := firstSender(window, k)
	if p == nil {
		return 0, false
	}
	for _, s := range [...]spans{p.kept.spans, p.transient.spans} {
		if len(s) > 0 {
			highest = max(highest, s[len(s)-1].To)
		}
	}
	if !p.first.summed {
		return highest, highest > k.Value
	}
	return highest, highest-k.Value >= longResend || sum() != p.first.sum
}
