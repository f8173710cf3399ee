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

// VisibleEnd returns the offset after the stream's last message that is not erased.
func (q *Queue) VisibleEnd() int {
	end := len(q.Entries)
	for end > 0 && q.Entries[end-1].Erased {
		end--
	}
	return q.First + end
}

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
	q.host.unspecifiedIf(p.Earliest < p.Latest && p.Latest >= q.VisibleEnd(), "a consumer cannot tell whether messages will come again")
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

// A stream counts the overhead of each record, which depends on how its protocol encodes the headers. The model knows only these bounds.
const leastOverhead, mostOverhead = 64, 1000

// applyRetention drops the oldest segments of a stream that is too long, but never the last one (LEN-06). The result is known only if all
// messages fit, or if each is a segment and exceeds the limit.
func (q *Queue) applyRetention() {
	most, limited := q.number("max-length-bytes")
	segment, small := q.number("stream-max-segment-size-bytes")
	if !limited || !small || len(q.Entries) == 0 || bytesOf(q.Entries)+mostOverhead*len(q.Entries) <= most {
		return
	}
	q.host.unspecifiedIf(max(most, segment) > leastOverhead, "retention counts headers as they are encoded")
	q.host.unspecifiedIf(slices.ContainsFunc(q.Entries, func(e Entry) bool { return e.Bundled }), "retention keeps a bundle whole")
	for ; len(q.Entries) > 1; q.First++ {
		q.remove(q.Entries[0].Seq)
	}
}

func bytesOf(entries []Entry) (n int) {
	for _, e := range entries {
		n += len(e.Body)
	}
	return n
}
