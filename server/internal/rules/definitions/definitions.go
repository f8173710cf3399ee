package definitions

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/sys/textfile"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Definitions is the content of a definitions file. Only the fields marked for the caller may be modified.
type Definitions struct {
	// File is the name that was given to Parse.
	File             string
	Users            []User
	VHosts           []VHost
	VHostLimits      []VHostLimits
	Permissions      []Permission
	TopicPermissions []TopicPermission
	// Policies includes operator policies.
	Policies  []Policy
	Exchanges []Exchange
	Queues    []Queue
	Bindings  []Binding
	// Parameters are the global parameters.
	Parameters []Parameter
	// Bridges are the shovels, federation upstreams and sets of upstreams.
	Bridges []Bridge
	// Notes lists the first few harmless fields that were ignored, and counts the rest.
	Notes []string
	// Skipped lists the harmless definitions that will not be applied.
	Skipped Faults
	// Ignored names the lists of the file that [ParseInto] has left out, because they are outside virtual hosts.
	Ignored []string
	// Strict, set by the caller, turns skipped definitions into errors.
	Strict bool
	// Configured, set by the caller, marks the broker's configured file as opposed to an import. Its objects are created even if they
	// exceed a virtual host's memory limit.
	Configured bool
	// Lenient, set by the caller, leaves out the entries that cannot be applied, and applies the others.
	Lenient bool
	// Report, if set by the caller, receives the changes to users once they are applied.
	Report func([]UserChange)
	// Warn, if set by the caller, receives the definitions that turn out to be skipped, besides Skipped.
	Warn func(lines []string)
	// By, if set by the caller, is named in the records of the policies.
	By access.Author

	sources []Source
	applied map[access.Fingerprint]bool
}

// User is a defined user.
type User struct {
	Where
	access.User
	// Password is a plain-text password. If it is set, the user has no hash.
	Password string
	// Limits is nil if the file has none, which keeps the user's current limits.
	Limits access.Limits
}

// SamePassword reports whether an existing user already has the defined password.
func (u *User) SamePassword(present access.User) bool {
	if u.Password != "" {
		return present.Verify(u.Password)
	}
	return u.PasswordHash == present.PasswordHash && cmp.Or(u.Hashing, access.SHA256) == cmp.Or(present.Hashing, access.SHA256)
}

// VHost is a defined virtual host. A nil field keeps its current value, or the default in a new host.
type VHost struct {
	Where
	Name               string
	Description        *string
	Tags               []string
	DefaultQueueType   *string
	Tracing, Protected *bool
	// IgnoreTransactionID and IgnoreSequence set the fields of [access.HeaderUses].
	IgnoreTransactionID, IgnoreSequence *bool
	// Group is the raft group for a new host. A broker with only one group ignores it.
	Group *int
	// Shards is the number of shards for a new host, or 0.
	Shards int
	// OnlyUnset keeps the settings that the host already has. It is true for the target of a single virtual host's export.
	OnlyUnset bool
}

// ApplyTo returns present with the defined settings.
func (v *VHost) ApplyTo(present access.VHost) access.VHost {
	present.Name = v.Name
	if v.Tags != nil && (!v.OnlyUnset || len(present.Tags) == 0) {
		present.Tags = v.Tags
	}
	applySetting(&present.Description, v.Description, v.OnlyUnset)
	applySetting(&present.DefaultQueueType, v.DefaultQueueType, v.OnlyUnset)
	applySetting(&present.Tracing, v.Tracing, v.OnlyUnset)
	applySetting(&present.Protected, v.Protected, v.OnlyUnset)
	applyHeader(&present.Headers.TransactionID, v.IgnoreTransactionID, v.OnlyUnset)
	applyHeader(&present.Headers.Sequence, v.IgnoreSequence, v.OnlyUnset)
	return present
}

// applyHeader with onlyUnset can only turn a header on, because the host's applications may rely on it.
func applyHeader(present *access.HeaderUse, ignored *bool, onlyUnset bool) {
	if ignored != nil && (!onlyUnset || !*ignored) {
		*present = access.UseUnless(*ignored)
	}
}

func applySetting[T comparable](present, defined *T, onlyUnset bool) {
	var unset T
	if defined != nil && (!onlyUnset || *present == unset) {
		*present = *defined
	}
}

// Changes reports whether ApplyTo would change an existing host.
func (v *VHost) Changes(present access.VHost) bool {
	next := v.ApplyTo(present)
	return next.Description != present.Description || !slices.Equal(next.Tags, present.Tags) || next.Headers != present.Headers ||
		next.DefaultQueueType != present.DefaultQueueType || next.Tracing != present.Tracing || next.Protected != present.Protected
}

// VHostLimits are the defined limits of a virtual host. A file has at most one for each host.
type VHostLimits struct {
	Where
	VHost  string
	Limits access.Limits
}

// Permission is a defined permission.
type Permission struct {
	Where
	access.Permission
}

// TopicPermission is a defined topic permission.
type TopicPermission struct {
	Where
	access.TopicPermission
}

// Policy is a defined policy or operator policy. It is valid.
type Policy struct {
	Where
	policy.Policy

	author owner
}

// Exchange is a defined exchange.
type Exchange struct {
	Where
	VHost, Name, Type             string
	Durable, AutoDelete, Internal bool
	Arguments                     table
}

// Queue is a defined queue. Its arguments are valid.
type Queue struct {
	Where
	VHost, Name         string
	Durable, AutoDelete bool
	Arguments           table
	// ImplicitType means that the queue is classic and x-queue-type only says so: the queue is stored without that argument.
	ImplicitType bool
	// ServerNamed means that a broker generated the name.
	ServerNamed bool
}

// Binding is a defined binding. Its source is not the default exchange.
type Binding struct {
	Where
	VHost, Source, Destination, RoutingKey string
	// ToExchange is true if the destination is an exchange, and false if it is a queue.
	ToExchange bool
	Arguments  table
}

// Parameter is a defined global parameter.
type Parameter struct {
	Where
	access.Parameter
}

// Parse parses a definitions file. file is the name to use in errors, which are *Faults.
func Parse(file string, data []byte) (*Definitions, error) { return ParseInto("", file, data) }

// ParseInto is like Parse, but puts the file's policies, parameters, exchanges, queues and bindings into one virtual host, and ignores
// everything outside virtual hosts. If vhost is empty, it is the same as Parse.
func ParseInto(vhost, file string, data []byte) (*Definitions, error) {
	source := Source{vhost, file, data}
	data = textfile.Decode(data)
	d := &document{file: file, data: data, into: vhost}
	root, at, err := scan(data)
	if err != nil {
		top := place{document: d, value: &value{at: at}}
		top.fault("%s", err)
		return nil, &d.faults
	}
	defs := &Definitions{File: file, sources: []Source{source}}
	top := place{document: d, value: &root}
	if !top.is(object) {
		return nil, &d.faults
	}
	r := top.record()
	d.ofBroker = slices.ContainsFunc(r.names, func(name string) bool { return name == "rabbit_version" || name == "rabbitmq_version" })
	r.markKnown("rabbit_version", "rabbitmq_version", "product_version", "rabbitmq_definition_format", "original_cluster_name", "explanation")
	if product, ok := r.field("product_name"); ok {
		d.exported = product.value.text == "Millrace"
	}
	if original, ok := r.field("original_vhost_name"); ok && original.is(text) {
		d.origin = original.value.text
		defs.readSingleVHost(r, cmp.Or(vhost, d.origin))
	}
	if vhost == "" {
		defs.readVHosts(r)
		defs.readUsers(r)
		defs.readPermissions(r)
		defs.readGlobalParameters(r)
	}
	for _, name := range []string{"vhosts", "users", "permissions", "topic_permissions", "global_parameters"} {
		if m, ok := r.field(name); ok && vhost != "" && m.value != nil && len(m.value.list) > 0 {
			defs.Ignored = append(defs.Ignored, name)
		}
	}
	defs.readPolicies(r)
	defs.readParameters(r)
	defs.readExchanges(r)
	defs.readQueues(r)
	defs.readBindings(r)
	r.reportNested()
	r.reportUnknown()
	defs.Notes = d.notes.format(maxFaultsShown)
	defs.Skipped = d.skipped
	if err := d.faults.Err(); err != nil {
		return nil, err
	}
	return defs, nil
}

// reportNested reports definitions that are wrapped in another object, and would otherwise be ignored silently.
func (r *record) reportNested() {
	for _, name := range slices.Clone(r.names) {
		if m := r.fields[name]; m.value != nil && m.value.kind == object {
			if inner := m.value.nestedList(); inner != "" {
				m.fault("%q must be at the top level of the file; remove the object around it", inner)
				r.markKnown(name)
			}
		}
	}
}

// each yields the records of one of the file's lists.
func each(r *record, name string) func(yield func(*record) bool) {
	return func(yield func(*record) bool) {
		m, ok := r.field(name)
		if !ok {
			return
		}
		for element := range m.elements {
			if !element.is(object) {
				continue
			}
			item := element.record()
			if !yield(item) {
				return
			}
			item.reportUnknown()
		}
	}
}

// Targets returns the virtual hosts that the definitions create or go into, in order.
func (d *Definitions) Targets() []string {
	names := make(map[string]bool)
	for i := range d.VHosts {
		names[d.VHosts[i].Name] = true
	}
	for i := range d.VHostLimits {
		names[d.VHostLimits[i].VHost] = true
	}
	for i := range d.Bridges {
		names[d.Bridges[i].VHost] = true
	}
	for i := range d.Policies {
		names[d.Policies[i].VHost] = true
	}
	for i := range d.Exchanges {
		names[d.Exchanges[i].VHost] = true
	}
	for i := range d.Queues {
		names[d.Queues[i].VHost] = true
	}
	for i := range d.Bindings {
		names[d.Bindings[i].VHost] = true
	}
	return slices.Sorted(maps.Keys(names))
}
