package logquery

import (
	"fmt"
	"strconv"
)

// Optional is a value whose absence differs from its zero value. It is a flag's value too.
type Optional[T bool | int | uint64 | string] struct {
	Value T
	Given bool
}

// Some returns a value that is given.
func Some[T bool | int | uint64 | string](value T) Optional[T] { return Optional[T]{value, true} }

// Set implements pflag.Value.
func (o *Optional[T]) Set(text string) (err error) {
	switch value := any(&o.Value).(type) {
	case *bool:
		*value, err = strconv.ParseBool(text)
	case *int:
		*value, err = strconv.Atoi(text)
	case *uint64:
		*value, err = strconv.ParseUint(text, 10, 64)
	case *string:
		*value = text
	}
	o.Given = true
	return err
}

// String implements pflag.Value.
func (o *Optional[T]) String() string { return fmt.Sprint(o.Value) }

// Type implements pflag.Value.
func (o *Optional[T]) Type() string { return fmt.Sprintf("%T", o.Value) }

func (o *Optional[T]) isGiven() bool { return o.Given }

// oneName is the value of a flag that selects one name, in a view that cannot take several.
type oneName []string

func (n *oneName) Set(text string) error { *n = []string{text}; return nil }
func (n *oneName) String() string        { return First(*n) }
func (n *oneName) Type() string          { return "string" }
func (n *oneName) isGiven() bool         { return len(*n) > 0 }

// First returns the first of some names, or "".
func First(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return names[0]
}
