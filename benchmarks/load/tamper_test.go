package load

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// trick is what a tamperer does to a delivery or a method.
type trick int

const (
	passOn     trick = iota
	dropIt           // a later multiple ack removes it from the queue
	doubleIt         // with the same flag
	delayIt          // until after the next delivery
	cutHere          // close the connection instead
	muteHere         // close the broker's side only, and send nothing more
	cancelHere       // send basic.cancel instead
)

// tamperer is a proxy for AMQP 0-9-1 that plays each of its tricks once, on the way from the broker to a client.
type tamperer struct {
	mu         sync.Mutex
	deliveries map[uint64]trick // by sequence number
	methods    map[amqp.MethodID]trick
	delivering bool // tricks on methods wait for the first delivery
}

func (p *tamperer) start(t *testing.T, target string) string {
	return brokertest.Serve(t, func(near net.Conn) {
		far, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		var upstream sync.WaitGroup
		upstream.Go(func() {
			_, _ = io.Copy(far, near)
			far.Close()
			_, _ = io.Copy(io.Discard, near)
		})
		if p.forward(near, bufio.NewReader(far)) != muteHere {
			_ = near.(*net.TCPConn).CloseWrite() // a reset could discard deliveries that were sent
		}
		far.Close()
		upstream.Wait()
	})
}

// forward returns the trick that ends the connection.
func (p *tamperer) forward(to io.Writer, from *bufio.Reader) trick {
	var held []byte
	for {
		frames, what := p.next(from)
		switch what {
		case cutHere, muteHere:
			return what
		case passOn:
		case dropIt:
			continue
		case delayIt:
			held = frames
			continue
		case doubleIt:
			frames = slices.Repeat(frames, 2)
		case cancelHere:
			frames = amqp.AppendMethod(nil, 1, &amqp.BasicCancel{ConsumerTag: consumerTag})
		}
		if frames[0] != byte(amqp.FrameHeartbeat) {
			frames, held = append(frames, held...), nil
		}
		if _, err := to.Write(frames); err != nil {
			return cutHere
		}
	}
}

// next reads a frame, or the three frames of a delivery.
func (p *tamperer) next(from *bufio.Reader) (frames []byte, what trick) {
	var method amqp.MethodID
	var payload []byte
	for i := 0; i == 0 || i < 3 && method == amqp.BasicDeliverID; i++ {
		head, err := from.Peek(amqp.FrameHeadSize)
		if err != nil {
			return nil, cutHere
		}
		frame := make([]byte, binary.BigEndian.Uint32(head[3:])+amqp.FrameOverhead)
		if _, err := io.ReadFull(from, frame); err != nil {
			return nil, cutHere
		}
		frames, payload = append(frames, frame...), frame[amqp.FrameHeadSize:]
		if frame[0] == byte(amqp.FrameMethod) {
			method = amqp.PeekMethod(payload)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if method == amqp.BasicDeliverID {
		n := parseStamp(payload).sequence
		what, p.delivering = p.deliveries[n], true
		delete(p.deliveries, n)
	} else if p.delivering {
		what = p.methods[method]
		delete(p.methods, method)
	}
	return frames, what
}
