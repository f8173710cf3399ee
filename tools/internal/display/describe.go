package display

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/render"
)

// Binding returns a binding's key and arguments.
func Binding(s *router.Step, b router.Binding) string {
	if s.Exchange.Name == "" {
		return "by its name"
	}
	text := Name(b.Key)
	if len(b.Arguments) > 0 {
		text += " " + render.Text(amqp.Table(b.Arguments))
	}
	return text
}

// Consumer names a consumer with its user, connection and channel.
func Consumer(c *history.Consumer) string {
	who := "basic.get"
	if c.Tag != "" {
		who = fmt.Sprintf("consumer %q", c.Tag)
	} else if _, subscribed := c.Fields["tag"]; subscribed { // MQTT has no consumer tags
		who = "a subscriber"
	}
	from := c.Connection
	if peer, _ := c.Fields["peer"].(string); peer != "" {
		from = strings.TrimSpace(from + " " + peer)
	}
	if from != "" {
		from = ", connection " + Name(from)
	}
	return fmt.Sprintf("%s (user %s%s, channel %d)", who, Name(c.User), from, c.Channel)
}
