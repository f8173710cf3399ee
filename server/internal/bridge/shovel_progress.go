package bridge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// streamOffset is an argument of a stream's consumer, and a header of its messages.
const streamOffset = "x-stream-offset"

// progress is how far a shovel has come. It is stored for the shovels that would otherwise begin anew after a restart: those that delete
// themselves, and those that name an offset in a stream. A crash may lose the last step, whose messages are then moved or counted again.
type progress struct {
	// Immutable.
	host      *broker.VHost
	key       string
	version   []byte // of the shovel's settings; the progress of others does not count
	meter     *forward.Meter
	remaining int64 // as it was loaded, or the most that there can be

	mu struct { // held while the progress is stored
		sync.Mutex
		stored     []byte
		nextOffset int64 // or Unknown
	}
}

// The layout of the stored value: the version, the remaining messages and the next offset.
const (
	versionSize  = 8
	progressSize = versionSize + 8 + 8
)

func progressKey(k Key) string { return schema.ShovelProgress.Key(k.ID()) }

// loadProgress reads what earlier attempts have stored.
func (s *shovel) loadProgress(a *Attempt) (*progress, error) {
	version := sha256.Sum256([]byte(a.job.Version))
	p := &progress{host: s.host, key: progressKey(a.job.Key), version: version[:versionSize], meter: a.Meter(), remaining: math.MaxInt64}
	p.mu.nextOffset = Unknown
	value, err := s.host.LoadState(p.key)
	if err != nil {
		return nil, fmt.Errorf("read the shovel's progress: %w", err)
	}
	if len(value) == progressSize && bytes.HasPrefix(value, p.version) {
		p.remaining = int64(binary.BigEndian.Uint64(value[versionSize:]) & math.MaxInt64)
		p.mu.stored, p.mu.nextOffset = value, int64(binary.BigEndian.Uint64(value[versionSize+8:]))
	}
	return p, nil
}

// limit has the shovel move that many messages, or what was left of them at its last stop. Only a link's first call counts.
func (p *progress) limit(messages int64) { p.meter.SetLimit(min(messages, p.remaining)) }

// offset returns where to go on in the stream, or Unknown.
func (p *progress) offset() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.nextOffset
}

func (p *progress) setOffset(next int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.nextOffset = next
}

// store logs the progress if it has changed. After a failure, such as a full disk, the next call tries again.
func (p *progress) store() {
	p.mu.Lock()
	defer p.mu.Unlock()
	remaining := p.remaining
	if status := p.meter.Status(); status.Limited {
		remaining = max(status.Remaining, 0)
	}
	if p.mu.stored == nil && remaining == math.MaxInt64 && p.mu.nextOffset == Unknown {
		return
	}
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(bytes.Clone(p.version), uint64(remaining)), uint64(p.mu.nextOffset))
	if !bytes.Equal(value, p.mu.stored) && p.host.StoreState(broker.StateChange{Key: p.key, Value: value}) == nil {
		p.mu.stored = value
	}
}

// track returns an opener whose source stores the progress as it acknowledges. offsets is true for a stream whose offset is kept.
func (p *progress) track(open forward.OpenSource, offsets bool) forward.OpenSource {
	return func(ctx context.Context) (forward.Source, error) {
		source, err := open(ctx)
		if err != nil || !offsets && !p.meter.Status().Limited {
			return source, err
		}
		p.store()
		return &trackedSource{Source: source, progress: p, offsets: offsets}, nil
	}
}

// trackedSource is a source that keeps a shovel's progress up to date.
type trackedSource struct {
	forward.Source
	progress *progress
	offsets  bool

	mu struct { // comes before the lock of the progress
		sync.Mutex
		unacked []position // at most the prefetch count
	}
}

// position is where a delivery is in its stream.
type position struct {
	tag    uint64
	offset int64
}

// Receive implements [forward.Source].
func (s *trackedSource) Receive(m *forward.Message) error {
	err := s.Source.Receive(m)
	if !s.offsets {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if errors.Is(err, forward.ErrCancelled) { // a new stream of the same name has other offsets
		s.mu.unacked = nil
		s.progress.setOffset(Unknown)
	}
	if value, found := m.Lookup(streamOffset); err == nil && found {
		if offset, ok := value.Int(); ok {
			s.mu.unacked = append(s.mu.unacked, position{m.Tag, offset})
		}
	}
	return err
}

// Ack implements [forward.Source]. The destination has taken the messages, so they need not be read again.
func (s *trackedSource) Ack(tag uint64) error {
	s.mu.Lock()
	for ; len(s.mu.unacked) > 0 && s.mu.unacked[0].tag <= tag; s.mu.unacked = s.mu.unacked[1:] {
		s.progress.setOffset(s.mu.unacked[0].offset + 1)
	}
	s.mu.Unlock()
	err := s.Source.Ack(tag)
	s.progress.store()
	return err
}
