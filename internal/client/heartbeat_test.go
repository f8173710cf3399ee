package client

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestHeartbeatsGoOnWhileNothingIsReadAndSilenceEndsARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c := NewConn(near, MaxFrame, 0)
		c.startHeartbeats(10 * time.Second)
		defer c.HangUp()
		began := time.Now()
		if _, err := io.ReadFull(far, make([]byte, 12*len(amqp.AppendHeartbeat(nil)))); err != nil || time.Since(began) != time.Minute {
			t.Fatalf("12 heartbeats took %v: %v", time.Since(began), err)
		}

		c.SetReadTimeout(time.Second)
		if err := c.Fill(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read with a timeout: %v", err)
		}

		c.SetReadTimeout(time.Hour)
		time.AfterFunc(time.Second, func() { c.SetTimeout(0) }) // during the read
		began = time.Now()
		if err := c.Fill(); err == nil || err.Error() != "the broker sent no heartbeat for 20s" || time.Since(began) != 21*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
