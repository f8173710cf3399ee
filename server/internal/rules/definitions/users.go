package definitions

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
)

func (d *Definitions) readVHosts(r *record) {
	seen := make(seen)
	for item := range each(r, "vhosts") {
		v := VHost{Where: item.where(), Name: item.text("name")}
		v.describe(item)
		v.readGroup(item)
		v.readShards(item)
		item.markKnown("cluster_state")
		if item.repeats(seen, v.Name) {
			continue
		}
		item.checkAccess(access.PutVHost{VHost: v.ApplyTo(access.VHost{})})
		d.VHosts = append(d.VHosts, v)
		if m, ok := item.field("limits"); ok {
			d.readVHostLimits(m, v.Name)
		}
	}
}

// readSingleVHost reads the settings at the top level of a single virtual host's export.
func (d *Definitions) readSingleVHost(r *record, name string) {
	v := VHost{Where: r.where(), Name: name, OnlyUnset: true}
	v.describe(r)
	r.markKnown("limits") // they are among the parameters too
	r.checkAccess(access.PutVHost{VHost: v.ApplyTo(access.VHost{})})
	d.VHosts = append(d.VHosts, v)
}

// describe reads the settings of a virtual host. Those in its metadata take precedence.
func (v *VHost) describe(r *record) {
	v.readSettings(r)
	if m, ok := r.field("metadata"); ok {
		metadata := m.record()
		v.readSettings(metadata)
		metadata.reportUnknown()
	}
}

func (v *VHost) readGroup(r *record) {
	m, ok := r.field("group")
	if !ok {
		return
	}
	if n, err := strconv.ParseUint(m.value.text, 10, 16); err == nil {
		v.Group = new(int(n))
	} else {
		m.fault("expected the number of a group, such as 0")
	}
}

func (v *VHost) readShards(r *record) {
	if m, ok := r.field("shards"); ok {
		if v.Shards, _ = strconv.Atoi(m.value.text); v.Shards < 1 {
			m.fault("expected a number of shards, such as 4")
		}
	}
}

func (v *VHost) readSettings(r *record) {
	readFlag := func(name string, into **bool) {
		if m, ok := r.field(name); ok && m.is(boolean) {
			*into = new(m.value.text == "true")
		}
	}
	readFlag("tracing", &v.Tracing)
	readFlag("protected_from_deletion", &v.Protected)
	readFlag("ignore_transaction_id", &v.IgnoreTransactionID)
	readFlag("ignore_sequence", &v.IgnoreSequence)
	if description, ok := r.optionalText("description"); ok {
		v.Description = &description
	}
	if tags, ok := r.tags("tags"); ok {
		v.Tags = tags
	}
	if t, ok := r.optionalText("default_queue_type"); ok {
		if t == "undefined" {
			t = ""
		}
		if _, known := policy.ParseType(t); !known && t != "" {
			r.fields["default_queue_type"].fault("%q is not a queue type; choose classic, quorum or stream", t)
		}
		v.DefaultQueueType = &t
	}
}

func (d *Definitions) readUsers(r *record) {
	seen := make(seen)
	for item := range each(r, "users") {
		u := User{Where: item.where()}
		if m, ok := item.field("limits"); ok {
			u.Limits = m.limits()
		}
		u.Name = item.text("name")
		u.Tags, _ = item.tags("tags")
		if item.flagText("administrator") { // before there were tags
			u.Tags = append(u.Tags, access.TagAdministrator)
		}
		hash, _ := item.optionalText("password_hash")
		password, _ := item.optionalText("password")
		_, hashed := item.fields["password_hash"]
		_, plain := item.fields["password"]
		algorithm, _ := item.optionalText("hashing_algorithm")
		switch {
		case hashed && plain:
			item.fields["password"].fault("password and password_hash are both given; remove one of them")
		case plain && password == "" && item.hasNoFaults():
			item.fields["password"].fault(`the password is empty; for a user without a password, write "password_hash": ""`)
		}
		if algorithm == "" {
			algorithm = string(access.HashingOf(hash)) // RabbitMQ 3.0 to 3.5 does not say that it is MD5
		}
		u.PasswordHash, u.Password, u.Hashing = hash, password, access.Hashing(algorithm)
		if item.repeats(seen, u.Name) {
			continue
		}
		item.checkAccess(access.PutUser{User: u.User}, access.SetUserLimits{User: u.Name, Limits: u.Limits})
		d.Users = append(d.Users, u)
		if m, ok := item.field("permissions"); ok {
			d.readPermissionsOf(u.Name, m)
		}
	}
}

// readPermissionsOf reads the permissions nested in a user, by virtual host.
func (d *Definitions) readPermissionsOf(user string, of place) {
	for vhost, m := range of.members {
		item := m.record()
		p := access.Permission{
			User: user, VHost: vhost, Configure: item.text("configure"), Write: item.text("write"), Read: item.text("read"),
		}
		item.checkAccess(permitted(vhost, user, access.SetPermission{Permission: p})...)
		item.reportUnknown()
		d.Permissions = append(d.Permissions, Permission{item.where(), p})
	}
}

func (d *Definitions) readPermissions(r *record) {
	seen := make(seen)
	for item := range each(r, "permissions") {
		p := access.Permission{
			User: item.text("user"), VHost: item.vhost(),
			Configure: item.text("configure"), Write: item.text("write"), Read: item.text("read"),
		}
		if item.repeats(seen, p.User, p.VHost) {
			continue
		}
		item.checkAccess(permitted(p.VHost, p.User, access.SetPermission{Permission: p})...)
		d.Permissions = slices.DeleteFunc(d.Permissions, func(within Permission) bool { // the top-level list wins
			return within.User == p.User && within.VHost == p.VHost
		})
		d.Permissions = append(d.Permissions, Permission{item.where(), p})
	}
	for item := range each(r, "topic_permissions") {
		p := access.TopicPermission{
			User: item.text("user"), VHost: item.vhost(), Exchange: item.text("exchange"),
			Write: item.text("write"), Read: item.text("read"),
		}
		if item.repeats(seen, p.User, p.VHost, p.Exchange) {
			continue
		}
		item.checkAccess(permitted(p.VHost, p.User, access.SetTopicPermission{Permission: p})...)
		d.TopicPermissions = append(d.TopicPermissions, TopicPermission{item.where(), p})
	}
}

// permitted returns the change for a permission, after those for its virtual host and its user, which it needs.
func permitted(vhost, user string, permission access.Change) []access.Change {
	return []access.Change{
		access.PutVHost{VHost: access.VHost{Name: vhost}}, access.PutUser{User: access.User{Name: user}}, permission,
	}
}

// vhost reads the name of the virtual host that something is in.
func (r *record) vhost() string {
	m, ok := r.field("vhost")
	switch d := r.document; {
	case d.into != "":
		return d.into
	case !ok && d.origin != "":
		return d.origin
	case !ok:
		r.fault(`"vhost" is missing; add it, or load the file with 'millrace definitions import --vhost'`)
		return ""
	case !m.is(text):
		return ""
	}
	return m.value.text
}

// seen holds the earlier elements of a list, by their names.
type seen map[string]*value

// first returns the earlier value with the same names, or nil.
func (s seen) first(r *record, names []string) *value {
	key := fmt.Sprintf("%q", names)
	before := s[key]
	if before == nil {
		s[key] = r.value
	}
	return before
}

// repeats reports whether the record repeats an earlier one. The same names with other content are an error.
func (r *record) repeats(s seen, names ...string) bool {
	before := s.first(r, names)
	switch {
	case before == nil:
		return false
	case before.equal(r.value):
		r.markKnown(r.names...)
		return true
	}
	r.fault("defined twice with different content; remove one definition")
	return false
}

// checkAccess reports changes that are invalid in any state.
func (r *record) checkAccess(changes ...access.Change) {
	if !r.hasNoFaults() {
		return // its faults are reported already
	}
	var nobody access.State
	if _, err := nobody.With(changes...); err != nil {
		r.fault("%s", errors.Unwrap(err)) // without the change's internal name
	}
}

// tags reads a list of strings, or a comma-separated string.
func (r *record) tags(name string) ([]string, bool) {
	m, ok := r.field(name)
	if !ok {
		return nil, false
	}
	if m.value.kind == text {
		return access.ParseTags(m.value.text), true
	}
	tags := []string{}
	for element := range m.elements {
		if element.is(text) {
			tag := element.value.text
			if !r.document.exported {
				tag = strings.TrimSpace(tag)
			}
			tags = append(tags, tag)
		}
	}
	return tags, true
}

func (p place) limits() access.Limits {
	limits := access.Limits{}
	var known []string
	for _, l := range access.VHostLimits { // and users have none but these
		known = append(known, string(l))
	}
	for name, m := range p.members {
		if !slices.Contains(known, name) && closestName(name, known) != "" {
			m.unknown(name, known, "")
			continue
		}
		n, ok := m.value.integer()
		if !ok {
			m.fault("expected an integer; a negative one means no limit")
		}
		limits[access.Limit(name)] = n
	}
	return limits
}
