package amqp091

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestBodyInOneFrameIsNotCopiedWhenItsHeaderCameInAnEarlierRead(t *testing.T) {
	body := []byte("body")
	c := content{stage: awaitContentBody, header: amqp.Header{BodySize: 4}, missing: 4}
	c.keep()
	if done, err := c.frame(amqp.Frame{Type: amqp.FrameBody, Payload: body}, 100); !done || err != nil {
		t.Fatalf("done is %t, error %v", done, err)
	}
	var p message.Message
	c.publication(&p, 0)
	if len(p.Body) != 1 || &p.Body[0][0] != &body[0] {
		t.Errorf("the body is %q, want the frame's own bytes", p.Body)
	}
}
