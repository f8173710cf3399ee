package bridge

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// progress is the position of a shovel. It is stored for the shovels that would otherwise start over after a restart: those that delete
// themselves, and those that read a stream or replay a queue. A crash may lose the last step, whose messages are then moved or counted again.
type progress struct {
	// Immutable.
	host      *broker.VHost
	key       string
	version   []byte // of the shovel's settings; the progress of others does not count
	course    []byte // see [shovel.course]
	meter     *forward.Meter
	warn      func(text string)
	remaining int64 // as it was loaded, or the most that there can be

	mu struct { // held while the progress is stored
		sync.Mutex
		stored []byte
		place  streamPlace
		// began is when the shovel first read its stream, in seconds since 1970; 0 unless the source is known as a stream or a replay.
		began       int64
		beganStored bool
	}
}

// The layout of the stored value: the version, the remaining messages, and the offset and checksum of the place.
const (
	versionSize  = 8
	progressSize = versionSize + 8 + 8 + 4
)

// streamSuffix ends the key of a second value, which older versions ignore: the course, and when the shovel began it.
const streamSuffix = "/stream"

func progressKey(k Key) string { return schema.ShovelProgress.Key(k.ID()) }

// loadProgress reads what earlier attempts have stored.
func (s *shovel) loadProgress(a *Attempt) (*progress, error) {
	version := sha256.Sum256([]byte(a.job.Version))
	p := &progress{host: s.host, key: progressKey(a.job.Key), version: version[:versionSize], meter: a.Meter(), warn: a.Warn, remaining: math.MaxInt64}
	p.course, p.mu.place = s.course(), noPlace
	stream, err := s.host.LoadState(p.key + streamSuffix)
	if err != nil {
		return nil, fmt.Errorf("read the shovel's progress: %w", err)
	}
	if began, same := bytes.CutPrefix(stream, p.course); same && len(began) == 8 {
		p.mu.began, p.mu.beganStored = int64(binary.BigEndian.Uint64(began)), true
	}
	value, err := s.host.LoadState(p.key)
	if err != nil {
		return nil, fmt.Errorf("read the shovel's progress: %w", err)
	}
	if len(value) == progressSize && bytes.HasPrefix(value, p.version) {
		p.remaining = int64(binary.BigEndian.Uint64(value[versionSize:]) & math.MaxInt64)
		p.mu.stored = value
	}
	if p.mu.stored != nil || len(value) == progressSize && p.mu.beganStored {
		p.mu.place = streamPlace{int64(binary.BigEndian.Uint64(value[versionSize+8:])), binary.BigEndian.Uint32(value[versionSize+16:])}
	}
	return p, nil
}

// course returns a hash of the settings that say which messages of a stream the shovel has to forward. Its place outlasts a change of any
// other setting. A new destination gets the stream's past again, if the shovel asks for that.
func (s *shovel) course() []byte {
	from, to := &s.Source, &s.Destination
	text := fmt.Appendf(nil, "%v %q %q %q %v", s.parameter.ID, from.URIs[0].VHost, from.Queue, from.Address, from.ConsumerArgs)
	if text = append(text, brokerOf(from.URIs[0])...); !s.beginsAtEnd() {
		text = fmt.Appendf(text, " %q", []string{brokerOf(to.URIs[0]), to.URIs[0].VHost, to.Queue, to.Exchange, to.Key, to.Address})
	}
	sum := sha256.Sum256(text)
	return sum[:versionSize]
}

// beginsAtEnd reports whether the shovel skips the messages that a stream has at first.
func (s *shovel) beginsAtEnd() bool {
	return !s.namesOffset() && !s.replays() || s.Source.ConsumerArgs[streamOffset] == "next"
}

// resumeAt returns the x-stream-offset at which the shovel goes on, or nil if its settings decide.
func (s *shovel) resumeAt(p *progress) any {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.mu.place == streamStart:
		return "first"
	case p.mu.place != noPlace:
		return p.mu.place.offset
	case p.mu.began != 0 && s.beginsAtEnd(): // no message has told it an offset yet
		return time.Unix(p.mu.began, 0)
	}
	return nil
}

// follow returns a source that keeps the place in a stream. The consumer was asked for at the given time.
func (p *progress) follow(ctx context.Context, source forward.Source, of stream, asked time.Time) *streamSource {
	return &streamSource{Source: source, ctx: ctx, progress: p, stream: of, expected: p.begin(asked), places: unackedPlaces{progress: p}}
}

// begin notes that the shovel has a place to keep, and returns it. Its consumer was asked for at the given time.
func (p *progress) begin(asked time.Time) streamPlace {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.began = cmp.Or(p.mu.began, asked.Unix())
	return p.mu.place
}

// limit has the shovel move that many messages, or what was left of them at its last stop. Only a link's first call counts.
func (p *progress) limit(messages int64) { p.meter.SetLimit(min(messages, p.remaining)) }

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
	if p.mu.stored == nil && remaining == math.MaxInt64 && p.mu.began == 0 {
		return
	}
	value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(bytes.Clone(p.version), uint64(remaining)), uint64(p.mu.place.offset))
	value = binary.BigEndian.AppendUint32(value, p.mu.place.sum)
	changes := []broker.StateChange{{Key: p.key, Value: value}}
	switch {
	case p.mu.began != 0 && !p.mu.beganStored:
		changes = append(changes, broker.StateChange{Key: p.key + streamSuffix, Value: binary.BigEndian.AppendUint64(bytes.Clone(p.course), uint64(p.mu.began))})
	case bytes.Equal(value, p.mu.stored):
		return
	}
	if p.host.StoreState(changes...) == nil {
		p.mu.stored, p.mu.beganStored = value, p.mu.began != 0
	}
}

// track returns an opener whose source stores the progress as it acknowledges.
func (p *progress) track(open forward.OpenSource) forward.OpenSource {
	return func(ctx context.Context) (forward.Source, error) {
		source, err := open(ctx)
		if _, isStream := source.(*streamSource); err != nil || !isStream && !p.meter.Status().Limited {
			return source, err
		}
		p.store()
		return trackedSource{source, p}, nil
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
