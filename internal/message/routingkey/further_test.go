package routingkey

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

func headerWith(t *testing.T, headers amqp.Table) *amqp.Header {
	t.Helper()
	h, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: headers}))
	if err != nil {
		t.Fatal(err)
	}
	return &h
}

func TestFurtherKeys(t *testing.T) {
	const topic = "\x00\x00\x08\x06v1.0/t"
	copies := amqp.Table{"CC": []any{"a", int32(1)}, "BCC": []any{"b"}}
	for name, c := range map[string]struct {
		headers   amqp.Table
		flags     segment.Flags
		key, want string
	}{
		"no headers":           {nil, 0, "k", `[]`},
		"copies":               {copies, 0, "k", `["a" "b"]`},
		"moved":                {copies, segment.FlagMoved, "k", `[]`},
		"copies from MQTT":     {copies, segment.FlagNative, "k", `[]`},
		"topic":                {amqp.Table{"x-native": topic}, segment.FlagNative, "v1.0.t", `["v1\x1f0.t"]`},
		"state key and origin": {amqp.Table{"x-native": "\x00\x01s\x1812345678\x03*/t"}, segment.FlagNative, "*.t", `["\x1e.t"]`},
		"replaced key":         {amqp.Table{"x-native": topic}, segment.FlagNative, "dead", `[]`},
		"a client's header":    {amqp.Table{"x-native": topic}, 0, "v1.0.t", `[]`},
	} {
		if got := fmt.Sprintf("%q", Further(headerWith(t, c.headers), c.flags, []byte(c.key))); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func FuzzFurther(f *testing.F) {
	const whole = "\x00\x01s\x1812345678\x03a.b"
	for n := range len(whole) + 1 {
		f.Add(whole[:n])
	}
	f.Fuzz(func(t *testing.T, native string) {
		if keys := Further(headerWith(t, amqp.Table{"x-native": native}), segment.FlagNative, []byte("a.b")); len(keys) > 1 {
			t.Errorf("keys %q", keys)
		}
	})
}
