package queue

// pace decides how many records go into a consumer's chunks. Credit counts chunks, so their size decides how much work waits in the client.
// A slow consumer must get one record for each credit: it could not share its time among partitions otherwise, and would handle its whole
// buffer twice after a rebalance. A fast one needs large chunks, because each credit wakes the broker.
//
// A round begins when the credit is used up, and ends when the client has returned it for all those chunks. The next chunks are sized so
// that a round takes the allowed time. A consumer that never uses up its credit has shown nothing, and keeps its size. Times are in ms.
type pace struct {
	records int64 // for the next chunk; 0 counts as 1

	open    chunkLoad // sent, and their credit has not returned
	round   chunkLoad // open, when the round began
	awaited int64     // the credit that ends the round; none runs unless it is positive
	began   int64

	firstSent int64
	roundTrip int64 // from the first chunk to the first credit; 0 until then
}

type chunkLoad struct{ chunks, records, messages int64 }

// A round may take roundTime, roundTrips times the network's delay, and a ms for every roundMessages messages. So the chunks of a consumer
// that handles over 20,000 messages a second grow to their limits. maxRoundTrip keeps a busy client from passing for a distant one.
const (
	roundTime     = 20
	roundTrips    = 3
	roundMessages = 20
	maxRoundTrip  = 150
	maxGrowth     = 8
)

// sent notes a chunk.
func (p *pace) sent(records, messages int64, usedUp bool, now int64) {
	if p.firstSent == 0 {
		p.firstSent = now
	}
	p.open = chunkLoad{p.open.chunks + 1, p.open.records + records, p.open.messages + messages}
	if usedUp && p.awaited <= 0 {
		p.round, p.awaited, p.began = p.open, p.open.chunks, now
	}
}

// granted notes credit from the client.
func (p *pace) granted(chunks, now int64) {
	if p.roundTrip == 0 && p.firstSent != 0 {
		p.roundTrip = min(max(now-p.firstSent, 1), maxRoundTrip)
	}
	if p.awaited > 0 && chunks >= p.awaited {
		allowed := roundTime + roundTrips*p.roundTrip + p.round.messages/roundMessages
		p.records = min(p.round.records*allowed/max(now-p.began, 1), p.round.records*maxGrowth) / p.round.chunks
	}
	p.awaited -= chunks
	p.forget(chunks)
}

// forget removes chunks of the average size from the open ones. A negative number adds some.
func (p *pace) forget(chunks int64) {
	if o := p.open; o.chunks > 0 {
		left := max(o.chunks-chunks, 0)
		p.open = chunkLoad{left, o.records * left / o.chunks, o.messages * left / o.chunks}
	}
}
