package copies

import "github.com/millrace-mq/millrace/segment"

// Original returns the record of the same log that is the same message as the one with a link, or 0.
//
// A trace and the announcement of a file are messages of their own. So is a message that has come from another virtual host or group,
// whose queues and publishers mean nothing here. A message out of a bundle is not the whole bundle.
func Original(l segment.Link) segment.LSN {
	if l.Kind != segment.LinkCopy && l.Kind != segment.LinkReplay || l.InBundle || l.InOtherGroup {
		return 0
	}
	return l.Original
}

// OriginalOf is [Original] for any record. An erased message keeps its link.
func OriginalOf(r segment.Record) segment.LSN {
	if !r.IsRouted() {
		return 0
	}
	p, _ := r.Routed() // a malformed one has no link
	link, _ := p.Link()
	return Original(link)
}
