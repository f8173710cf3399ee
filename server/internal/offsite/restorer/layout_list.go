package restorer

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// A run of chunks begins as one unlisted piece, and its last chunk. The methods in this file list what a command needs. They change the
// indexes of the pieces.

// list gives each chunk with records from first to last a piece of its own.
func (l *layout) list(first, last segment.LSN) error {
	for i := max(l.indexOf(first), 0); i < len(l.pieces) && l.pieces[i].first <= last; i++ {
		p := l.pieces[i]
		if !p.unlisted {
			continue
		}
		start, err := p.group.LinkUpTo(l.ctx, p.chunk, min(first, p.last))
		if err != nil {
			return err
		}
		parts := []piece{p}
		if start.First > p.first {
			parts = appendChunk(parts, start)
		}
		parts[len(parts)-1].unlisted = false
		for link, err := range p.group.Links(l.ctx, parts[len(parts)-1].first+1) {
			if err != nil {
				return err
			}
			if link.First > p.last {
				break
			}
			if parts = appendChunk(parts, link); link.First > last {
				break
			}
			parts[len(parts)-1].unlisted = false
		}
		l.pieces = slices.Replace(l.pieces, i, i+1, parts...)
		i += len(parts) - 1
	}
	return nil
}

// appendChunk splits the last piece where a chunk begins. The new piece is unlisted.
func appendChunk(pieces []piece, link offsite.Link) []piece {
	before := &pieces[len(pieces)-1]
	rest := piece{first: link.First, last: before.last, group: before.group, chunk: link, unlisted: true}
	before.last = link.First - 1
	return append(pieces, rest)
}

// halve splits an unlisted piece near its middle.
func (l *layout) halve(i int) error {
	p := l.pieces[i]
	middle := p.first + (p.last-p.first)/2 + 1
	link, err := p.group.LinkFrom(l.ctx, middle)
	if err != nil {
		return err
	}
	if link.First == 0 || link.First > p.last {
		return l.list(middle-1, middle-1)
	}
	l.pieces = slices.Replace(l.pieces, i, i+1, appendChunk([]piece{p}, link)...)
	return nil
}

// listedAt returns the index of the piece with a record, or -1. If it must list that piece, it lists the records from first to last.
func (l *layout) listedAt(lsn, first, last segment.LSN) (int, error) {
	if i := l.indexOf(lsn); i < 0 || !l.pieces[i].unlisted {
		return i, nil
	}
	err := l.list(first, last)
	return l.indexOf(lsn), err
}
