package transfer

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// identify notes which message of a bundle the current one is, and with links which message it is a replay of.
func (s *logSource) identify(m *archive.Message, publish *segment.Publish, links bool) {
	if s.reader.Bundle() != nil {
		_, offset := publish.StreamOffsets().First()
		m.Part = offset + 1
	}
	if link, _ := publish.Link(); links && link.Kind == segment.LinkReplay { // a malformed link is none
		link = s.firstReplay(link)
		if m.Replays = link.Original; link.InBundle {
			m.ReplaysPart = link.Offset + 1
		}
	}
}

// maxReplayChain bounds how many replays of replays are followed back.
const maxReplayChain = 64

// firstReplay follows the link of a replayed message through earlier replays, which may lie before the selection. It does not in a backup,
// where that would fetch more files.
func (s *logSource) firstReplay(link segment.Link) segment.Link {
	for range maxReplayChain {
		var earlier segment.Link
		if !link.InBundle && s.job.Backup == nil {
			for cursor, found := range s.reader.Lookup(slices.Values([]segment.LSN{link.Original})) {
				if found {
					publish, _ := cursor.Record().Publish() // any other record has no link
					earlier, _ = publish.Link()
				}
			}
		}
		if earlier.Kind != segment.LinkReplay {
			break
		}
		link = earlier
	}
	return link
}

// ancestry shortens the links between copies so that they survive a selection. A message that was dead-lettered or moved, and has come back,
// is in its queue twice but only linked through the other queue. The zero value is empty.
type ancestry struct {
	selected roaring64.Bitmap
	nearest  copies.Links // from a copy to its nearest selected original
}

// follow takes the next message, selected or not, and returns the value for [archive.Message.Original].
func (a *ancestry) follow(lsn, original segment.LSN, flags segment.Flags) segment.LSN {
	if original == 0 {
		return 0
	}
	nearest := original
	if !a.selected.Contains(uint64(original)) {
		nearest = a.nearest.Original(original)
	}
	a.nearest.Add(lsn, nearest)
	if nearest == 0 && flags&(segment.FlagMoved|segment.FlagForwarded) != 0 {
		return original
	}
	return nearest
}
