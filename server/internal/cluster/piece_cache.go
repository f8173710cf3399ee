package cluster

import (
	"bytes"

	"github.com/millrace-mq/millrace/wal"
)

// pieceCache keeps the pieces that the trial of a repair has fetched, for the repair itself. One goroutine uses it at a time.
type pieceCache struct {
	pieces map[pieceKey][]byte
	room   int // bytes that may still be added
}

type pieceKey struct {
	from  string
	piece wal.Piece
}

// pieceCacheBytes is enough for two segments of the default size. Further pieces are fetched again.
const pieceCacheBytes = 128 << 20

func newPieceCache() pieceCache { return pieceCache{make(map[pieceKey][]byte), pieceCacheBytes} }

// add keeps a copy of a piece, if there is room.
func (c *pieceCache) add(key pieceKey, data []byte) {
	if len(data) > 0 && len(data) <= c.room {
		c.pieces[key], c.room = bytes.Clone(data), c.room-len(data)
	}
}

// take removes a piece and returns it, or nil.
func (c *pieceCache) take(key pieceKey) []byte {
	data := c.pieces[key]
	delete(c.pieces, key)
	return data
}
