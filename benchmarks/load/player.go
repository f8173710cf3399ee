package load

import (
	"errors"

	"github.com/millrace-mq/millrace/benchmarks/internal/recording"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// player takes the place of a producer's magazine for a recording. It encodes the messages as they become due, and is owned by the sender.
type player struct {
	workload *Workload
	reader   *recording.Reader
	channel  uint16
	frameMax uint32

	field          amqp.RawTable // the stamp's header
	header, frames []byte
}

func newPlayer(w *Workload, channel uint16, frameMax uint32) *player {
	return &player{
		workload: w, reader: w.Recording.NewReader(), channel: channel, frameMax: frameMax, field: amqp.AppendField(nil, stampHeader, blankStamp),
	}
}

// take is like magazine.take.
func (p *player) take(limit int, stamps func(i int) stamp) (frames []byte, n int, err error) {
	for p.frames = p.frames[:0]; n < limit && len(p.frames) < magazineSize; n++ {
		s := stamps(n)
		m, err := p.reader.Read(p.workload.recordedNumber(int(s.producer), s.sequence))
		if err != nil {
			return nil, 0, permanent{err}
		}
		s.putDigits(p.field[len(p.field)-2*stampSize:])
		var ok bool
		if p.header, ok = amqp.AppendWithFields(p.header[:0], m.Header, p.field, stampHeader); !ok {
			return nil, 0, permanent{errors.New("a message of the recording has malformed headers")}
		}
		publish, start := amqp.BasicPublish{Keys: m.Keys}, len(p.frames)
		p.frames = amqp.EndFrame(publish.Append(amqp.BeginFrame(p.frames, amqp.FrameMethod, p.channel)), start)
		p.frames = amqp.AppendContent(p.frames, p.channel, p.header, m.Body, p.frameMax)
	}
	return p.frames, n, nil
}
