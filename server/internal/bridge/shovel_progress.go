package bridge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"sync"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// progress is the position of a shovel. It is stored for the shovels that would otherwise start over after a restart: those that delete
// themselves, and those that name an offset in a stream. A crash may lose the last step, whose messages are then moved or counted again.
type progress struct {
	// Immutable.
	host      *broker.VHost
	key       string
	version   []byte // of the shovel's settings; the progress of others does not count
	meter     *forward.Meter
	warn      func(text string)
	remaining int64 // as it was loaded, or the most that there can be

	mu struct { // held while the progress is stored
		sync.Mutex
		stored []byte
		place  streamPlace
	}
}

// The layout of the stored value: the version, the remaining messages, and the offset and checksum of the place.
const (
	versionSize  = 8
	progressSize = versionSize + 8 + 8 + 4
)

func progressKey(k Key) string { return schema.ShovelProgress.Key(k.ID()) }

// loadProgress reads what earlier attempts have stored.
func (s *shovel) loadProgress(a *Attempt) (*progress, error) {
	version := sha256.Sum256([]byte(a.job.Version))
	p := &progress{host: s.host, key: progressKey(a.job.Key), version: version[:versionSize], meter: a.Meter(), warn: a.Warn, remaining: math.MaxInt64}
	p.mu.place = noPlace
	value, err := s.host.LoadState(p.key)
	if err != nil {
		return nil, fmt.Errorf("read the shovel's progress: %w", err)
	}
	if len(value) == progressSize && bytes.HasPrefix(value, p.version) {
		p.remaining = int64(binary.BigEndian.Uint64(value[versionSize:]) & math.MaxInt64)
		p.mu.stored = value
		p.mu.place = streamPlace{int64(binary.BigEndian.Uint64(value[versionSize+8:])), binary.BigEndian.Uint32(value[versionSize+16:])}
	}
	return p, nil
}

// limit has the shovel move that many messages, or what was left of them at its last stop. Only a link's first call counts.
func (p *progress) limit(messages int64) { p.meter.SetLimit(min(messages, p.remaining)) }

func (p *progress) place() streamPlace {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.place
}

func (p *progress) setPlace(place streamPlace) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.place = place
}

// store logs the progress if it has changed. After a failure, such as a full disk, the next call tries again.
func (p *progress) store() {
	p.mu.Lock()
	defer p.mu.Unlock()
	remaining := p.remaining
	if status := p.meter.Status(); status.Limited {
		remaining = max(status.Remaining, 0)
	}
	if p.mu.stored == nil && remaining == math.MaxInt64 && p.mu.place == noPlace {
		return
	}
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(bytes.Clone(p.version), uint64(remaining)), uint64(p.mu.place.offset))
	value = binary.BigEndian.AppendUint32(value, p.mu.place.sum)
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
		if source = (trackedSource{source, p}); offsets {
			source = &streamSource{Source: source, progress: p, expected: p.place()}
		}
		return source, nil
	}
}

// trackedSource is a source that stores a shovel's progress.
type trackedSource struct {
	forward.Source
	progress *progress
}

// Ack implements [forward.Source].
func (s trackedSource) Ack(tag uint64) error {
	defer s.progress.store()
	return s.Source.Ack(tag)
}
