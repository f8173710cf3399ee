package router

import "reflect"

// argumentsCache holds what was derived from the arguments of the latest bindings. Many bindings share a few tables, such as one for
// each QoS of MQTT. A table never changes once the router has it, so its address identifies it. The zero value is empty.
type argumentsCache struct {
	entries [8]derivedArguments
	next    int // the entry to replace
}

type derivedArguments struct {
	table     map[string]any
	canonical string
	footprint Footprint
}

// of returns what is derived from a table. Equal tables share their canonical form.
func (c *argumentsCache) of(table map[string]any) derivedArguments {
	if len(table) == 0 {
		return derivedArguments{}
	}
	address := reflect.ValueOf(table).UnsafePointer()
	for i := range c.entries {
		if reflect.ValueOf(c.entries[i].table).UnsafePointer() == address {
			return c.entries[i]
		}
	}
	made := derivedArguments{table, canonical(table), TableFootprint(table)}
	for i := range c.entries {
		if c.entries[i].canonical == made.canonical {
			made.canonical = c.entries[i].canonical
		}
	}
	c.entries[c.next], c.next = made, (c.next+1)%len(c.entries)
	return made
}
