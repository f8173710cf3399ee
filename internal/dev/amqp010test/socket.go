package amqp010test

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// ErrTimeout says that the broker's answer did not come in time.
var ErrTimeout = errors.New("timeout while waiting for the broker")

// socket buffers a connection's input without limit.
type socket struct {
	nc      net.Conn
	timeout time.Duration
	changed chan struct{} // has a value once arrived or err has changed
	done    chan struct{} // closed when the reader has ended
	input   []byte        // taken from arrived, and not yet consumed

	mu      sync.Mutex
	arrived []byte
	err     error
}

func newSocket(nc net.Conn, timeout time.Duration) *socket {
	s := &socket{nc: nc, timeout: timeout, changed: make(chan struct{}, 1), done: make(chan struct{})}
	go s.read()
	return s
}

func (s *socket) read() {
	defer close(s.done)
	buffer := make([]byte, amqp010.MaxFrameSize)
	for err := error(nil); err == nil; {
		var n int
		n, err = s.nc.Read(buffer)
		s.mu.Lock()
		s.arrived, s.err = append(s.arrived, buffer[:n]...), err
		s.mu.Unlock()
		select {
		case s.changed <- struct{}{}:
		default:
		}
	}
}

// fill waits until it can add to input.
func (s *socket) fill(deadline time.Time) error {
	for {
		s.mu.Lock()
		arrived, err := s.arrived, s.err
		s.arrived = nil
		s.mu.Unlock()
		if len(arrived) > 0 {
			s.input = append(s.input, arrived...)
			return nil
		}
		if err != nil {
			return fmt.Errorf("read: %w", err)
		}
		select {
		case <-s.changed:
		case <-time.After(time.Until(deadline)):
			return ErrTimeout
		}
	}
}

// Write sends raw bytes.
func (s *socket) Write(b []byte) error {
	s.nc.SetWriteDeadline(time.Now().Add(s.timeout))
	_, err := s.nc.Write(b)
	return err
}

// Abort closes the socket without a handshake. Any goroutine may call it, more than once.
func (s *socket) Abort() {
	s.nc.Close()
	<-s.done
}
