package refusal

import (
	"fmt"
	"strings"
)

// AMQP carries only a coarse code and a text, so a client of another broker never sees a Kind. The functions below recognize the texts of
// RabbitMQ and of every release of Millrace. Code that has an Error tests its fields instead.

// NamesLimit reports whether another broker's text says that a limit was reached.
func NamesLimit(text string) bool { return strings.Contains(text, "reached") }

// NamesTopic reports whether another broker's text refuses access to one topic, rather than to a whole exchange.
func NamesTopic(text string) bool { return strings.Contains(text, "access to topic '") }

// NamesAnyUserID reports whether another broker's text refuses the user id of a message.
func NamesAnyUserID(text string) bool { return strings.Contains(text, "user_id property") }

// NamesUserID reports whether another broker's text refuses a message for having this user id.
func NamesUserID(text, id string) bool { return strings.Contains(text, "set to '"+id+"'") }

// NamesSize reports whether another broker's text refuses a message for having a body of this size.
func NamesSize(text string, bytes int) bool {
	return strings.Contains(text, fmt.Sprintf("message size %d ", bytes))
}
