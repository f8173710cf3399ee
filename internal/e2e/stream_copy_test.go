package e2e_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// copiedStream is the stream "prices" on two brokers. Its consumer is "billing".
type copiedStream struct {
	t        *testing.T
	from, to *brokertest.Broker
	source   *streamtest.Client
}

// shortRetention keeps about 100 numbered messages.
var shortRetention = map[string]string{"max-length-bytes": "2000", "stream-max-segment-size-bytes": "300"}

func startCopiedStream(t *testing.T, arguments map[string]string, targetFlags ...string) *copiedStream {
	brokertest.NeedsProcess(t)
	t.Parallel()
	s := &copiedStream{t: t, from: brokertest.Start(t, t.TempDir(), withStreams...), to: brokertest.Start(t, t.TempDir(), append(targetFlags, withStreams...)...)}
	s.dial(s.from).Must(wire.Create, "prices", arguments)
	s.source = s.publisher(s.from, "")
	return s
}

func (s *copiedStream) dial(b *brokertest.Broker) *streamtest.Client {
	return streamtest.Dial(s.t, b.StreamAddress(s.t), "/")
}

func (s *copiedStream) publisher(b *brokertest.Broker, name string) *streamtest.Client {
	c := s.dial(b)
	c.Must(wire.DeclarePublisher, uint8(0), name, "prices")
	return c
}

func (s *copiedStream) publish(first, end int) {
	for batch := range slices.Chunk(streamtest.Numbered(first, end), 20) {
		s.source.Publish(batch...)
	}
}

func (s *copiedStream) awaitRetention(b *brokertest.Broker, offset uint64) {
	s.t.Helper()
	c := s.dial(b)
	brokertest.Eventually(s.t, "retention has removed the offset", func() bool {
		return c.Must(wire.ResolveOffset, "prices", wire.Start{Kind: wire.StartFirst}).Start().Value > offset
	})
}

// copy runs the command while the consumer is at an offset.
func (s *copiedStream) copy(consumed uint64, code int, warning string) {
	s.t.Helper()
	s.source.Check(s.source.Send(wire.StoreOffset, "billing", "prices", consumed))
	s.source.Must(wire.QueryOffset, "billing", "prices")
	out := brokertest.Run(s.t, "move", "prices", "--streams", "--declare", "--offsets-of", "billing", "--from-url", s.from.URL, "--to-url", s.to.URL,
		"--from-stream", s.from.StreamAddress(s.t), "--to-stream", s.to.StreamAddress(s.t))
	if out.Code != code || !strings.Contains(out.Stderr, warning) || warning == "" && out.Stderr != "" {
		s.t.Fatalf("want code %d and the warning %q: %+v", code, warning, out)
	}
}

// wantUnread checks the messages with which the consumer resumes on the target.
func (s *copiedStream) wantUnread(want ...string) {
	s.t.Helper()
	c := s.dial(s.to)
	if got, _ := c.Read("prices", c.Must(wire.QueryOffset, "billing", "prices").Uint64()+1, len(want), nil); !slices.Equal(got[:len(want)], want) {
		s.t.Errorf("the consumer resumes with %.9q, want %.9q", got, want)
	}
}

func (s *copiedStream) restored(b *brokertest.Broker) *brokertest.Broker {
	backup := filepath.Join(s.t.TempDir(), "backup")
	b.Operate(s.t, "backup", backup)
	return brokertest.Start(s.t, backup, withStreams...)
}

func TestStreamCopyTranslatesOffsetsWhileRetentionShortensTheSource(t *testing.T) {
	s := startCopiedStream(t, shortRetention)
	for end := 40; end <= 240; end += 40 {
		s.publish(end-40, end)
		s.copy(uint64(end-8), 0, "")
		s.wantUnread(streamtest.Bodies(end-7, end)...)
	}
	s.awaitRetention(s.from, 0)
	wantStreamFrom(t, s.to.Connect(t), "prices", 0, streamtest.Bodies(0, 240))
}

func TestStreamCopyReportsThatRetentionOvertookIt(t *testing.T) {
	s := startCopiedStream(t, shortRetention)
	s.publish(0, 40)
	s.copy(10, 0, "")
	s.publish(40, 400)
	s.awaitRetention(s.from, 200)
	s.copy(29, 1, "lacks the source's offsets 40 to")
	s.wantUnread(streamtest.Bodies(30, 40)...)
	s.copy(397, 0, "")
	s.wantUnread("m398", "m399")
}

func TestStreamCopyReportsUnreadMessagesThatTheTargetDrops(t *testing.T) {
	s := startCopiedStream(t, nil)
	s.dial(s.to).Must(wire.Create, "prices", shortRetention)
	s.publish(0, 9000)
	s.copy(5, 1, "billing has not read")
}

func TestStreamCopyTranslatesOffsetsAcrossRestores(t *testing.T) {
	s := startCopiedStream(t, nil)
	s.publish(0, 40)
	s.copy(10, 0, "")
	s.from, s.to = s.restored(s.from), s.restored(s.to)
	s.source = s.publisher(s.from, "")
	s.publish(40, 80)
	s.copy(29, 0, "no messages at offsets 40 to")
	s.wantUnread(streamtest.Bodies(30, 80)...)
	_, offsets := s.dial(s.from).Read("prices", 0, 80, nil)
	s.copy(offsets[69], 0, "")
	s.wantUnread(streamtest.Bodies(70, 80)...)
}

func TestStreamCopyMovesNoConsumerPastAnotherPublishersMessage(t *testing.T) {
	s := startCopiedStream(t, nil)
	s.publish(0, 40)
	s.copy(39, 0, "")
	s.publisher(s.to, "").Publish(streamtest.Numbered(39, 40)...) // it equals the last copy
	s.publish(40, 42)
	s.copy(41, 0, "will repeat")
	s.wantUnread("m39", "m40", "m41")
}

// An earlier release left only its publishing ids, and an offset that could be too low.
func TestStreamCopyOfAnEarlierReleaseContinues(t *testing.T) {
	s := startCopiedStream(t, nil)
	s.publish(0, 40)
	s.dial(s.to).Must(wire.Create, "prices", 0)
	earlier, copies := s.publisher(s.to, "millrace move"), streamtest.Numbered(0, 20)
	for i := range copies {
		copies[i].ID++
	}
	earlier.Check(earlier.Send(wire.StoreOffset, "billing", "prices", uint64(3)))
	earlier.Publish(copies...)
	s.copy(14, 0, "")
	s.wantUnread(streamtest.Bodies(15, 40)...)
}

func TestStreamCopyKeepsOffsetsRightAroundARefusedMessage(t *testing.T) {
	s, large := startCopiedStream(t, nil, "--max-message-size", "4096"), strings.Repeat("x", 5000)
	s.publish(0, 5)
	s.source.Publish(streamtest.Entry(5, streamtest.Data(large)))
	s.publish(6, 8)
	for range 2 {
		s.copy(3, 1, "offset 5 set aside")
	}
	s.to.Kill()
	s.to = brokertest.Start(t, s.to.Dir, withStreams...)
	s.publish(8, 9)
	s.copy(3, 0, "")
	s.wantUnread("m4", "m6", "m7", large, "m8")
	s.copy(7, 0, "")
	s.wantUnread("m8")
	s.to.Connect(t).WantReady("prices", 9)
}

func TestStreamCopyCarriesAMessageLargerThanAFrame(t *testing.T) {
	s, large := startCopiedStream(t, nil), strings.Repeat("x", 1_500_000)
	c := s.from.Connect(t)
	c.ConfirmMode()
	for _, body := range []string{"first", large, "last"} {
		c.SendConfirmed("", "prices", brokertest.Persistent(body))
	}
	s.copy(0, 0, "")
	s.wantUnread(large, "last")
}
