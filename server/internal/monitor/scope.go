package monitor

// Scope is the part of the broker that a user without the tag monitoring may see.
type Scope struct {
	VHost      func(name string) bool
	Connection func(*Connection) bool
}
