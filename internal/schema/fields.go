package schema

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Fields reads the fields of a table. A field that is missing or has the wrong type reads as zero, and the first such field sets Err.
type Fields struct {
	Table amqp.Table
	Err   error
}

// Field returns a required field.
func Field[T any](f *Fields, key string) T {
	v, ok := f.Table[key].(T)
	f.Require(ok, key)
	return v
}

// Optional returns a field that may be missing.
func Optional[T any](f *Fields, key string) T {
	value, present := f.Table[key]
	v, ok := value.(T)
	f.Require(ok || !present, key)
	return v
}

// Require marks a field as invalid unless ok is true.
func (f *Fields) Require(ok bool, key string) {
	if !ok && f.Err == nil {
		f.Err = fmt.Errorf("field %q is missing or of a wrong type", key)
	}
}

// Has reports whether a field is present.
func (f *Fields) Has(key string) bool {
	_, ok := f.Table[key]
	return ok
}

// Text returns a required string.
func (f *Fields) Text(key string) string { return Field[string](f, key) }

// Flag returns a required boolean.
func (f *Fields) Flag(key string) bool { return Field[bool](f, key) }

// Int returns a required integer of any width.
func (f *Fields) Int(key string) int64 {
	n, ok := amqp.Int(f.Table[key])
	f.Require(ok, key)
	return n
}

// OptionalInt returns an integer, or 0 if it is missing.
func (f *Fields) OptionalInt(key string) int64 {
	if !f.Has(key) {
		return 0
	}
	return f.Int(key)
}

// Arguments returns the arguments of an exchange, a queue or a binding.
func (f *Fields) Arguments() map[string]any { return Field[amqp.Table](f, "arguments") }

// Exchange returns the exchange of a DeclareExchange operation.
func (f *Fields) Exchange() router.Exchange {
	return router.Exchange{
		Name: f.Text("name"), Type: f.Text("type"), Durable: f.Flag("durable"),
		AutoDelete: f.Flag("auto_delete"), Internal: f.Flag("internal"), Arguments: f.Arguments(),
	}
}

// Binding returns the binding of a Bind or Unbind operation.
func (f *Fields) Binding() router.Binding {
	b := router.Binding{Source: f.Text("source"), Destination: f.Text("destination"), Key: f.Text("routing_key"), Arguments: f.Arguments()}
	b.Maker, b.Suspended = Optional[string](f, "maker"), Optional[bool](f, "suspended")
	if f.Text("destination_type") == router.ToExchange.String() {
		b.DestinationKind = router.ToExchange
	}
	return b
}
