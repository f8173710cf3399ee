package federation

import (
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

func TestBindingGoesAsFarAsItsHops(t *testing.T) {
	from := func(cluster string, hops any) amqp.Table {
		return amqp.Table{"cluster-name": cluster, "vhost": "/", "hops": hops}
	}
	for _, c := range []struct {
		boundFrom any
		want      int64
	}{
		{[]any{from("far", int16(2))}, 1},
		{[]any{from("far", int64(9))}, 3},
		{[]any{from("far", int16(1))}, 0},
		{[]any{from("far", int16(3)), from("up", int16(4))}, 0},
		{[]any{from("far", int64(-1<<63))}, 0},
		{[]any{from("far", "2")}, 0},
		{[]any{amqp.Table{"cluster-name": []any{}, "hops": int8(2)}}, 1},
		{[]any{"far"}, 0},
		{[]any{}, 0},
		{"far", 0},
	} {
		s := bindingSet{upstream: place{"up", "/", "x", ""}, maxHops: 3}
		if got := s.hopsLeft(amqp.Table{"x-bound-from": c.boundFrom}); got != c.want {
			t.Errorf("x-bound-from %v: %d hops, want %d", c.boundFrom, got, c.want)
		}
	}
}

func TestEqualBindingsCountOnce(t *testing.T) {
	s := bindingSet{local: place{"down", "v", "x", ""}, maxHops: 2}
	narrow, wide := router.Binding{Key: "k", Arguments: amqp.Table{"n": int8(1)}}, router.Binding{Key: "k", Arguments: amqp.Table{"n": int64(1)}}
	bind, _ := s.apply([]bindingChange{{narrow, 1}, {wide, 2}})
	if len(bind) != 1 {
		t.Fatalf("%d bindings", len(bind))
	}
	want := amqp.Table{"n": int8(1), "x-bound-from": []any{amqp.Table{"cluster-name": "down", "vhost": "v", "exchange": "v:x A", "hops": int16(2)}}}
	if got := s.argumentsOf(bind[0], letterA); !reflect.DeepEqual(got, want) {
		t.Errorf("arguments %v", got)
	}
	if bind, unbind := s.apply([]bindingChange{{narrow, -3}, {wide, 1}}); len(bind)+len(unbind) > 0 {
		t.Errorf("a binding that stays needed is changed: %v, %v", bind, unbind)
	}
	if _, unbind := s.apply([]bindingChange{{wide, -1}}); len(unbind) != 1 || unbind[0] != bind[0] || len(s.needed) > 0 {
		t.Errorf("unbinds %v, keeps %v", unbind, s.needed)
	}
}

func TestQueueNamesAreRabbitMQsIfTheyFit(t *testing.T) {
	up := place{"up", "/", "x", ""}
	for local, want := range map[place]string{
		{"down", "/", "x", ""}: "federation: x -> down",
		{"down", "/", "y", ""}: "federation: x -> down:y",
		{"down", "v", "x", ""}: "federation: x -> down:v:x",
	} {
		if got := queueName(local, up); got != want {
			t.Errorf("%v: %q, want %q", local, got, want)
		}
	}
	long := strings.Repeat("é", 127)
	one, other := queueName(place{"down", "/", long + "1", ""}, up), queueName(place{"down", "/", long + "2", ""}, up)
	if one == other || len(one) > maxQueueName || !utf8.ValidString(one) {
		t.Errorf("long names become %q and %q", one, other)
	}
}
