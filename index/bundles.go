package index

import "github.com/millrace-mq/millrace/segment"

// An entry of a stream may stand for a bundle: a record with several messages. An optional column holds how many it has besides the
// first. Chunks and queues keep the sum for their live entries, so an offset is found without loading the chunks before it.

// Bundled returns how many more messages than live entries the queue has.
func (q *Queue) Bundled() int { return q.bundled }

// SetBundled says that an entry holds more messages besides its first. The caller must not have released its lock since it added the entry.
func (q *Queue) SetBundled(lsn segment.LSN, more uint16) {
	p, ok := q.Find(lsn)
	if !ok {
		return
	}
	c, slot := q.locate(p)
	q.addBundled(c, int(more)-int(c.page.more(slot)))
	c.page.setMore(slot, more)
}

func (q *Queue) addBundled(c *chunk, n int) {
	c.bundled += int32(n)
	q.bundled += n
}

func (p *page) bundles() []uint16 {
	if p.optional == nil {
		return nil
	}
	return p.optional.bundles
}

func (p *page) more(slot int) uint16 {
	if bundles := p.bundles(); bundles != nil {
		return bundles[slot]
	}
	return 0
}

func (p *page) setMore(slot int, more uint16) {
	if p.bundles() == nil {
		p.makeOptional().bundles = make([]uint16, len(p.entries))
	}
	p.optional.bundles[slot] = more
}

// bundledIn sums the further messages of the live entries in the slots [from, to).
func (p *page) bundledIn(from, to int) (n int) {
	for bundles := p.bundles(); bundles != nil && from < to; from++ {
		if testBit(p.live, from) {
			n += int(bundles[from])
		}
	}
	return n
}
