package load

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestOnlyTheBrokersReplySaysThatAQueueIsGone(t *testing.T) {
	for text, want := range map[string]bool{
		"NOT_FOUND - no queue 'q' in vhost '/'":                                                      true,
		"NOT_FOUND - home node 'rabbit@a' of durable queue 'q' in vhost '/' is down or inaccessible": false,
	} {
		err := fmt.Errorf("no queue was counted: %w", &client.Closed{What: "channel", Code: amqp.NotFound, Text: text})
		if got := queueIsGone(err); got != want {
			t.Errorf("queueIsGone(%q) = %t", err, got)
		}
	}
}
