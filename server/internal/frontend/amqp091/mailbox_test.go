package amqp091_test

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
)

func TestConnectionIsClosedOnRequest(t *testing.T) { // 4.5
	frame := encode(1, &amqp.BasicCancel{ConsumerTag: "c"})
	for name, sent := range map[string]int{"idle": 0, "in a frame": 9} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				p := s.runningWith(t, 0)
				p.openChannel(1)
				p.raw(frame[:sent])
				synctest.Wait()
				for range 3 { // repeated requests send one close
					amqp091.Sinks(&s.stopper)[0].CloseConnection(amqp091.ConnectionForced("user 'u' is deleted"))
				}
				synctest.Wait()
				if sent > 0 {
					p.raw(frame[sent:])
				}
				p.expectConnectionClose(closed{amqp.ConnectionForced, 0, "user 'u' is deleted"})
			})
		})
	}
}

func TestForcedCloseDoesNotWaitForAClientThatDoesNotRead(t *testing.T) {
	if testing.Short() {
		t.Skip("sends megabytes; skipped with -short")
	}
	inFakeTime(t, func(t *testing.T, s *server) {
		p := s.runningWith(t, 0)
		synctest.Wait()
		p.Socket.SetReadDeadline(time.Unix(1, 0)) // the client stops reading
		go func() {                               // and requests more replies than the server buffers
			for range 100_000 {
				if _, err := p.Socket.Write(encode(1, &amqp.ChannelOpen{}, &amqp.ChannelClose{})); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		start := time.Now()
		amqp091.Sinks(&s.stopper)[0].CloseConnection(amqp091.ConnectionForced("enough"))
		<-p.ended
		wantAfter(t, "ended", start, 0, time.Minute)
	})
}

func TestChannelIsClosedOnRequest(t *testing.T) {
	inFakeTime(t, func(t *testing.T, s *server) {
		p := s.runningWith(t, 10)
		p.openChannel(1)
		p.openChannel(2)
		synctest.Wait()
		sink := amqp091.Sinks(&s.stopper)[0]
		first := amqp091.ChannelOf(sink, 1)
		late := refusal.Errorf(refusal.Precondition, "too late")
		sink.CloseSession(first, late)
		p.expectChannelClose(1, closed{amqp.PreconditionFailed, 0, "too late"})
		p.openChannel(1)
		sink.CloseSession(first, late) // must not close the reopened channel
		p.expectNothing(1)
		p.expectNothing(2)

		start := time.Now() // the heartbeat deadline is unchanged
		p.AwaitEnd()
		wantAfter(t, "dropped for silence", start, 20*time.Second, 30*time.Second)
	})
}

// With two concurrent requests, the reader may handle the second before its
// sender wakes the reader.
func TestWakeThatComesLateEndsNothing(t *testing.T) {
	for name, heartbeat := range map[string]uint16{"with heartbeats": 10, "without": 0} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, s *server) {
				mine, theirs := net.Pipe()
				p := s.speak(t, mine, theirs)
				p.handshakeWith(plain("guest", "guest"), amqp.ConnectionTuneOk{ChannelMax: 10, FrameMax: 4096, Heartbeat: heartbeat})
				synctest.Wait()
				theirs.SetReadDeadline(time.Unix(1, 0))
				synctest.Wait()
				p.openChannel(1)
			})
		})
	}
}

// noDeadlines is a connection whose reads miss every wake-up.
type noDeadlines struct{ net.Conn }

func (noDeadlines) SetReadDeadline(time.Time) error { return nil }

func TestChannelIsClosedBeforeLaterInputIsHandled(t *testing.T) {
	inFakeTime(t, func(t *testing.T, s *server) {
		mine, theirs := net.Pipe()
		p := s.speak(t, mine, noDeadlines{theirs})
		p.handshake()
		p.openChannel(1)
		synctest.Wait()
		sink := amqp091.Sinks(&s.stopper)[0]
		sink.CloseSession(amqp091.ChannelOf(sink, 1), refusal.Errorf(refusal.Precondition, "too late"))
		p.raw(encode(1, &amqp.TxSelect{}))
		p.expectChannelClose(1, closed{amqp.PreconditionFailed, 0, "too late"})
	})
}
