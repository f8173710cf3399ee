package forward

import (
	"context"
	"time"
)

// AckMode says when a message is acknowledged at its source.
type AckMode uint8

// The modes, as in RabbitMQ's ack-mode.
const (
	OnConfirm AckMode = iota // after the destination's confirm; a failure may duplicate
	OnPublish                // after sending; a failure may lose
	NoAck                    // never: the source must be consumed without acknowledgements
)

// The defaults of [Options].
const (
	DefaultPrefetch = 1000
	DefaultBytes    = 16 << 20
	DefaultDelay    = 5 * time.Second
)

// Options is how [Run] works. The zero value is usable.
type Options struct {
	Ack      AckMode
	Prefetch int           // messages held at most; give the source the same number, through Meter.Prefetch
	Bytes    int           // no further message is read while this many bytes are held
	Delay    time.Duration // the longest pause before the destination is tried again
	Meter    *Meter        // may be nil
	// Volatile reports whether the source's queue ends with its connection, as an exclusive queue does. All messages that are held then are
	// still forwarded. It is called once the source is open, and may be nil.
	Volatile func() bool
	// Describe names the message at which a destination has failed. If it is nil, errors name none.
	Describe func(m *Message) string

	// Rewrite is called once for each message, in order, and may be nil. It may change the message or set Dropped. An error is the
	// message's Refusal, or ends Run if there is no SetAside or the error is [Final] or [ErrDone].
	Rewrite func(m *Message) error
	// Prepare is called with each batch of messages after Rewrite and before any of them is first sent, and may be nil. It may block,
	// change the messages or set Dropped. A message that is sent again is not prepared again. An error ends Run.
	Prepare func(ctx context.Context, batch []*Message) error
	// SetAside stores a message that the destination will never take, and returns when the copy is safe. The message then counts as dropped.
	// After an error it is called again. If it is nil, such a message holds up the link.
	SetAside func(ctx context.Context, m *Message, cause error) error
}
