package trail

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// Header is an array with one table for each link that a message has crossed, the latest first.
const Header = "x-received-from"

// BindingArgument is the equivalent of Header for a binding that links have passed upstream.
const BindingArgument = "x-bound-from"

// The fields by which an entry names the broker that the message or the binding came from.
const (
	ClusterField = "cluster-name"
	VHostField   = "vhost"
	// IdentityField is present if that broker is a Millrace. Several brokers may have one cluster name, but not one identity.
	IdentityField = "cluster-identity"
)

// Check returns how many links a message has crossed, and whether it has been in the given virtual host of the given cluster, which is
// a name or an identity. A header that is not an array counts as none, as in RabbitMQ.
func Check(headers amqp.RawTable, cluster, vhost string) (hops int, visited bool) {
	return check(headers, vhost, func(entry amqp.RawTable) bool {
		return HasText(entry, ClusterField, cluster) || HasText(entry, IdentityField, cluster)
	})
}

// CheckOwn is [Check] for a cluster that knows its name and its identity. The name counts only for entries without an identity.
func CheckOwn(headers amqp.RawTable, name, identity, vhost string) (hops int, visited bool) {
	return check(headers, vhost, func(entry amqp.RawTable) bool {
		if _, identified, _ := entry.Lookup(IdentityField); identified && identity != "" {
			return HasText(entry, IdentityField, identity)
		}
		return HasText(entry, ClusterField, name)
	})
}

func check(headers amqp.RawTable, vhost string, isOfCluster func(entry amqp.RawTable) bool) (hops int, visited bool) {
	value, _, _ := headers.Lookup(Header) // a malformed table has no trail
	entries, _ := value.Array()
	for entries.Next() {
		hops++
		entry, _ := entries.Value().Table()
		visited = visited || isOfCluster(entry) && HasText(entry, VHostField, vhost)
	}
	return hops, visited
}

// HasText reports whether a field of an entry is the given string.
func HasText(entry amqp.RawTable, field, want string) bool {
	value, _, _ := entry.Lookup(field)
	text, ok := value.Longstr()
	return ok && string(text) == want
}
