package model

import "slices"

// Place is where the next consumer of a tag continues in a stream: at an offset from Earliest to Latest. The two differ after a crash,
// which may forget the last acknowledgements.
type Place struct {
	Earliest, Latest int

	safe int // no crash puts it before this offset
}

// End returns the offset of the stream's next message.
func (q *Queue) End() int { return q.First + len(q.Entries) }

// Append stores a message of a named publisher of the stream protocol, unless the stream has seen its id.
func (q *Queue) Append(publisher string, id uint64, body string) {
	if id > q.LastIDs[publisher] {
		q.LastIDs[publisher] = id
		q.host.store(Message{Key: q.Name, Body: body, Persistent: true, Bundled: true}, []*Queue{q})
	}
}

// Resume returns the place of a consumer that names no offset. A new tag starts at the end, and that is stored at once.
func (q *Queue) Resume(tag string) Place {
	p, known := q.Places[tag]
	if !known {
		p = Place{Earliest: q.End(), Latest: q.End(), safe: q.End()}
		q.Places[tag] = p
	}
	p.Earliest, p.Latest = max(p.Earliest, q.First), max(p.Latest, q.First)
	q.host.unspecifiedIf(p.Earliest < p.Latest && p.Latest == q.End(), "a consumer cannot tell whether messages will come again")
	return p
}

// Advance says that the consumer of a tag has acknowledged all messages before an offset.
func (q *Queue) Advance(tag string, offset int) {
	q.Places[tag] = Place{Earliest: offset, Latest: offset, safe: q.Places[tag].safe}
}

func (q *Queue) doubtPlaces() {
	for tag, p := range q.Places {
		p.Earliest = p.safe
		q.Places[tag] = p
	}
}

func (q *Queue) securePlaces() {
	for tag, p := range q.Places {
		p.safe = p.Earliest
		q.Places[tag] = p
	}
}

// applyRetention drops the oldest segments of a stream that is too long, but never the last one (LEN-06).
func (q *Queue) applyRetention() {
	most, limited := q.number("max-length-bytes")
	segment, small := q.number("stream-max-segment-size-bytes")
	q.host.unspecifiedIf(limited && small && slices.ContainsFunc(q.Entries, func(e Entry) bool { return e.Bundled }), "retention counts a bundle as it is encoded")
	for limited && small && bytesOf(q.Entries) > most {
		n := 1
		for n < len(q.Entries) && bytesOf(q.Entries[:n]) < segment {
			n++
		}
		if n == len(q.Entries) {
			return
		}
		for range n {
			q.remove(q.Entries[0].Seq)
		}
		q.First += n
	}
}

func bytesOf(entries []Entry) (n int) {
	for _, e := range entries {
		n += len(e.Body)
	}
	return n
}
