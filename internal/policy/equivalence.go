package policy

import (
	"maps"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// ComparedArguments returns the arguments that must match when a queue of the given type is redeclared, in the order of comparison
// (QUEUE-08). Other arguments are stored but not compared.
func ComparedArguments(t Type) []string {
	var names []string
	for i := range arguments {
		if arguments[i].types.has(t) {
			names = append(names, arguments[i].name)
		}
	}
	return names
}

// Equivalent compares the arguments of a redeclaration with those of a queue of the given type, and returns a router.Mismatch or nil. A
// missing type counts as the one that ParseQueue would give the queue: Classic, or the virtual host's default (QUEUE-18).
func Equivalent(t Type, current amqp.Table, q Queue, received amqp.Table) error {
	return router.EquivalentArguments(withType(current, t), withType(received, q.defaultType()), ComparedArguments(t)...)
}

// withType returns the arguments with the canonical name of their queue type, or with the given type if they have none.
func withType(args amqp.Table, t Type) amqp.Table {
	if name, ok := args[argType].(string); ok {
		given, known := ParseType(name)
		if !known || name == given.String() {
			return args
		}
		t = given
	} else if _, ok := args[argType]; ok {
		return args
	}
	typed := make(amqp.Table, len(args)+1)
	maps.Copy(typed, args)
	typed[argType] = t.String()
	return typed
}
