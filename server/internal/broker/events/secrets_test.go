package events

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func TestParameterEventsCarryNoSecrets(t *testing.T) {
	for _, row := range []struct{ name, value, want string }{
		{"owner", `{"mail":"ann@example.org","n":12345678901234567890}`, `{"mail":"ann@example.org","n":12345678901234567890}`},
		{"db_password", `"x"`, `"(hidden)"`},
		{"p", `{"a":[{"pass":1,"password_hash":"x","user":"ann"}]}`, `{"a":[{"pass":"(hidden)","password_hash":"(hidden)","user":"ann"}]}`},
		{"p", `{"uri":["amqp://ann:x@y@host:5672/a@b"]}`, `{"uri":["amqp://ann:(hidden)@host:5672/a@b"]}`},
	} {
		change := access.SetParameter{Parameter: access.Parameter{Name: row.name, Value: row.value}}
		if got := (&Publisher{}).ofAccess(&access.State{}, change, access.Author{})[0].Headers["value"]; got != row.want {
			t.Errorf("%s = %s: the event has %s, want %s", row.name, row.value, got, row.want)
		}
	}
}
