package numbering

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// page holds the origins that got consecutive numbers of one producer. It is stored once and removed as a whole.
//
// The stored form is the byte 1, the producer, the first number, the time in ms since 1970 and the origins. Integers are big-endian.
type page struct {
	producer amqp.Token
	first    uint64
	written  time.Time
	origins  []amqp.Token

	open     int  // origins that the source may deliver again
	inFlight int  // deliveries of those that are not known to be settled
	removed  bool // from the ledger
}

const (
	pageVersion = 1
	tokenSize   = len(amqp.Token{})
	headSize    = 1 + tokenSize + 8 + 8
)

var errMalformed = errors.New("malformed page of sequence numbers")

func (p *page) name() string { return fmt.Sprintf("%x-%d", p.producer, p.first) }

func (p *page) encode() []byte {
	dst := append(append(make([]byte, 0, headSize+tokenSize*len(p.origins)), pageVersion), p.producer[:]...)
	dst = binary.BigEndian.AppendUint64(dst, p.first)
	dst = binary.BigEndian.AppendUint64(dst, uint64(p.written.UnixMilli()))
	for i := range p.origins {
		dst = append(dst, p.origins[i][:]...)
	}
	return dst
}

func decodePage(value []byte) (*page, error) {
	if len(value) <= headSize || value[0] != pageVersion || (len(value)-headSize)%tokenSize != 0 {
		return nil, errMalformed
	}
	p := &page{
		producer: amqp.Token(value[1:]),
		first:    binary.BigEndian.Uint64(value[1+tokenSize:]),
		written:  time.UnixMilli(int64(binary.BigEndian.Uint64(value[1+tokenSize+8:]))),
	}
	for origin := range slices.Chunk(value[headSize:], tokenSize) {
		p.origins = append(p.origins, amqp.Token(origin))
	}
	return p, nil
}
