package policy

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// setter validates and stores a value. For an invalid value it stores nothing, and returns RabbitMQ's reason as an Erlang term. Otherwise
// the reason is empty.
type setter func(s *Settings, value any) (reason string)

// integer reads an integer of any width, checks its lower bound, and calls store. S is Settings or Consumer.
func integer[S any](least int64, store func(*S, int64)) func(*S, any) string {
	return func(s *S, value any) string {
		n, ok := amqp.Int(value)
		switch {
		case !ok:
			return notInteger(value)
		case n >= least:
			store(s, n)
			return ""
		case n == 0:
			return "{value_zero,0}"
		}
		return fmt.Sprintf("{value_negative,%d}", n)
	}
}

// atMost refuses larger integers for the reason given.
func atMost(most int64, reason string, set setter) setter {
	return func(s *Settings, value any) string {
		if n, ok := amqp.Int(value); ok && n > most {
			return fmt.Sprintf("{%s,%d}", reason, n)
		}
		return set(s, value)
	}
}

// duration reads milliseconds.
func duration[S any](least int64, field func(*S) *Optional[time.Duration]) func(*S, any) string {
	return integer(least, func(s *S, n int64) { *field(s) = some(milliseconds(n)) })
}

func boolean[S any](store func(*S, bool)) func(*S, any) string {
	return func(s *S, value any) string {
		b, ok := value.(bool)
		if !ok {
			return unacceptable(value)
		}
		store(s, b)
		return ""
	}
}

// text reads a string, which store may refuse.
func text(store func(s *Settings, value string) (reason string)) setter {
	return func(s *Settings, value any) string {
		v, ok := value.(string)
		if !ok {
			return unacceptable(value)
		}
		return store(s, v)
	}
}

// name reads the name of an exchange or a routing key. It refuses those that are too long for AMQP.
func name(field func(*Settings) *Optional[string]) setter {
	return text(func(s *Settings, value string) string {
		if len(value) > maxShortstr {
			return fmt.Sprintf("{value_too_long,%d}", len(value))
		}
		*field(s) = some(value)
		return ""
	})
}

// choice reads one of the names of T.
func choice[T fmt.Stringer](reason string, field func(*Settings) *Optional[T], choices ...T) setter {
	return text(func(s *Settings, value string) string {
		for _, c := range choices {
			if c.String() == value {
				*field(s) = some(c)
				return ""
			}
		}
		return reason
	})
}

// oneOf accepts the words and stores nothing.
func oneOf(reason func(value string) string, words ...string) setter {
	return text(func(_ *Settings, value string) string {
		if slices.Contains(words, value) {
			return ""
		}
		return reason(value)
	})
}

func constant(reason string) func(string) string { return func(string) string { return reason } }

// ignored accepts every value.
func ignored(*Settings, any) string { return "" }

// forget discards an integer.
func forget(*Settings, int64) {}

func anyText(*Settings, string) string { return "" }

func notEmpty(_ *Settings, value string) string {
	if value == "" {
		return "empty"
	}
	return ""
}

// number accepts every number that is not negative.
func number(_ *Settings, value any) string {
	n, whole := amqp.Int(value)
	f, real := value.(float64)
	if !whole && !real || n < 0 || f < 0 {
		return notInteger(value)
	}
	return ""
}

func queueVersion(_ *Settings, value any) string {
	n, ok := amqp.Int(value)
	switch {
	case !ok:
		return notInteger(value)
	case n == 1 || n == 2:
		return ""
	}
	return fmt.Sprintf(`"unsupported queue version '%d'"`, n)
}

func maxAge(s *Settings, value string) string {
	age, ok := units.StoredAge(value)
	if !ok || age == 0 {
		return "invalid_max_age"
	}
	s.MaxAge = some(age)
	return ""
}

func notInteger(value any) string {
	return fmt.Sprintf(`"expected integer, got %s"`, amqp.TypeName(value))
}

func unacceptable(value any) string {
	return fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(value))
}
