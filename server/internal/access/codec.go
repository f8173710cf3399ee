package access

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The Op methods implement [Change].

func (PutVHost) Op() string              { return schema.PutVHost }
func (DeleteVHost) Op() string           { return schema.DeleteVHost }
func (SetVHostLimits) Op() string        { return schema.SetVHostLimits }
func (PutUser) Op() string               { return schema.PutUser }
func (DeleteUser) Op() string            { return schema.DeleteUser }
func (SetUserLimits) Op() string         { return schema.SetUserLimits }
func (SetPermission) Op() string         { return schema.SetPermission }
func (ClearPermission) Op() string       { return schema.ClearPermission }
func (SetTopicPermission) Op() string    { return schema.SetTopicPermission }
func (ClearTopicPermission) Op() string  { return schema.ClearTopicPermission }
func (ClearTopicPermissions) Op() string { return schema.ClearTopicPermissions }
func (SetParameter) Op() string          { return schema.SetParameter }
func (ClearParameter) Op() string        { return schema.ClearParameter }
func (SetVHostParameter) Op() string     { return schema.SetVHostParameter }
func (ClearVHostParameter) Op() string   { return schema.ClearVHostParameter }
func (PutShared) Op() string             { return schema.PutShared }
func (DeleteShared) Op() string          { return schema.DeleteShared }
func (NoteDirectory) Op() string         { return schema.NoteDirectory }

// Encode returns a change as a field table, as it stands in the log. Of the fields' names "vhost" is the
// number of a virtual host, as in all records of the topology, and "vhost_name" its name.
func Encode(c Change) amqp.Table {
	t := amqp.Table{"op": c.Op()}
	c.encode(t)
	return t
}

func (c PutVHost) encode(t amqp.Table) {
	t["name"], t["vhost"] = c.VHost.Name, c.VHost.ID
	t["description"], t["default_queue_type"] = c.VHost.Description, c.VHost.DefaultQueueType
	t["tags"] = EncodeTags(c.VHost.Tags)
	t["tracing"], t["protected"] = c.VHost.Tracing, c.VHost.Protected
	if c.VHost.Group != 0 || c.VHost.Remote {
		t["group"], t["remote"] = int64(c.VHost.Group), c.VHost.Remote
	}
	if c.VHost.Shards != nil {
		t["shards"], t["shard"] = schema.EncodeShards(c.VHost.Shards), int64(c.VHost.Shard)
	}
	uses := c.VHost.Headers
	if uses != (HeaderUses{}) {
		t["ignore_transaction_id"], t["ignore_sequence"] = uses.TransactionID == HeaderOff, uses.Sequence == HeaderOff
	}
	if uses.AnyOn() {
		t["use_transaction_id"], t["use_sequence"] = uses.TransactionID == HeaderOn, uses.Sequence == HeaderOn
	}
	if c.VHost.Cluster != "" {
		t["cluster"] = c.VHost.Cluster
	}
	if c.VHost.Undos != 0 {
		t["undos"], t["undoing"] = int64(c.VHost.Undos), c.VHost.Undoing
	}
}

func (c DeleteVHost) encode(t amqp.Table) { t["name"] = c.Name }

func (c SetVHostLimits) encode(t amqp.Table) {
	t["vhost_name"], t["limits"] = c.VHost, c.Limits.encode()
}

func (c PutUser) encode(t amqp.Table) {
	t["name"], t["tags"] = c.User.Name, EncodeTags(c.User.Tags)
	t["password_hash"], t["hashing_algorithm"] = c.User.PasswordHash, string(c.User.Hashing)
	if c.User.ID != 0 {
		t["user_id"] = int64(c.User.ID)
	}
}

func (c DeleteUser) encode(t amqp.Table) { t["name"] = c.Name }

func (c SetUserLimits) encode(t amqp.Table) { t["user"], t["limits"] = c.User, c.Limits.encode() }

func (c SetPermission) encode(t amqp.Table) {
	p := c.Permission
	t["user"], t["vhost_name"] = p.User, p.VHost
	t["configure"], t["write"], t["read"] = p.Configure, p.Write, p.Read
	c.Earlier.encode(t)
}

func (c ClearPermission) encode(t amqp.Table) { t["user"], t["vhost_name"] = c.User, c.VHost }

func (c SetTopicPermission) encode(t amqp.Table) {
	p := c.Permission
	t["user"], t["vhost_name"], t["exchange"] = p.User, p.VHost, p.Exchange
	t["write"], t["read"] = p.Write, p.Read
	c.Earlier.encode(t)
}

func (c ClearTopicPermission) encode(t amqp.Table) {
	t["user"], t["vhost_name"], t["exchange"] = c.User, c.VHost, c.Exchange
	c.Earlier.encode(t)
}

func (c ClearTopicPermissions) encode(t amqp.Table) {
	t["user"], t["vhost_name"] = c.User, c.VHost
	c.Earlier.encode(t)
}

func (e Earlier) encode(t amqp.Table) {
	if e != "" {
		t["earlier"] = string(e)
	}
}

func readEarlier(f *schema.Fields) Earlier { return Earlier(schema.Optional[string](f, "earlier")) }

// EncodeTags returns tags as a field array.
func EncodeTags(tags []string) []any {
	array := make([]any, len(tags))
	for i, tag := range tags {
		array[i] = tag
	}
	return array
}

func (l Limits) encode() amqp.Table {
	t := make(amqp.Table, len(l))
	for name, value := range l {
		t[string(name)] = value
	}
	return t
}

// Decode reads a change back. Fields that it does not know are passed over.
func Decode(t amqp.Table) (Change, error) {
	f := &schema.Fields{Table: t}
	c := readChange(f, f.Text("op"))
	if f.Err != nil {
		return nil, fmt.Errorf("access record: %w", f.Err)
	}
	return c, nil
}

func readChange(f *schema.Fields, op string) Change {
	switch op {
	case schema.PutVHost:
		name, id := f.Text("name"), f.Int("vhost")
		f.Require(id == int64(uint32(id)), "vhost")
		return PutVHost{VHost{ // the oldest records have only a name and an id
			Name: name, ID: uint32(id), Description: schema.Optional[string](f, "description"),
			DefaultQueueType: schema.Optional[string](f, "default_queue_type"), Tags: readTags(f),
			Tracing: schema.Optional[bool](f, "tracing"), Protected: schema.Optional[bool](f, "protected"),
			Group: int(schema.Optional[int64](f, "group")), Cluster: schema.Optional[string](f, "cluster"), Remote: schema.Optional[bool](f, "remote"),
			Shards: f.Shards(), Shard: int(f.OptionalInt("shard")), Undos: int(f.OptionalInt("undos")), Undoing: schema.Optional[bool](f, "undoing"),
			Headers: HeaderUses{readHeaderUse(f, "transaction_id"), readHeaderUse(f, "sequence")},
		}}
	case schema.DeleteVHost:
		return DeleteVHost{f.Text("name")}
	case schema.SetVHostLimits:
		return SetVHostLimits{f.Text("vhost_name"), readLimits(f)}
	case schema.PutUser:
		return PutUser{User{
			Name: f.Text("name"), PasswordHash: f.Text("password_hash"), Hashing: Hashing(f.Text("hashing_algorithm")), Tags: readTags(f),
			ID: uint64(schema.Optional[int64](f, "user_id")),
		}}
	case schema.DeleteUser:
		return DeleteUser{f.Text("name")}
	case schema.SetUserLimits:
		return SetUserLimits{f.Text("user"), readLimits(f)}
	case schema.SetPermission:
		return SetPermission{Permission{f.Text("user"), f.Text("vhost_name"), f.Text("configure"), f.Text("write"), f.Text("read")}, readEarlier(f)}
	case schema.ClearPermission:
		return ClearPermission{f.Text("user"), f.Text("vhost_name")}
	case schema.SetTopicPermission:
		return SetTopicPermission{TopicPermission{
			f.Text("user"), f.Text("vhost_name"), f.Text("exchange"), f.Text("write"), f.Text("read"),
		}, readEarlier(f)}
	case schema.ClearTopicPermission:
		return ClearTopicPermission{f.Text("user"), f.Text("vhost_name"), f.Text("exchange"), readEarlier(f)}
	case schema.ClearTopicPermissions:
		return ClearTopicPermissions{f.Text("user"), f.Text("vhost_name"), readEarlier(f)}
	case schema.SetParameter:
		return SetParameter{Parameter{f.Text("name"), f.Text("value")}}
	case schema.ClearParameter:
		return ClearParameter{f.Text("name")}
	case schema.SetVHostParameter:
		return SetVHostParameter{readVHostParameter(f)}
	case schema.ClearVHostParameter:
		return ClearVHostParameter{f.Text("vhost_name"), f.Text("component"), f.Text("name"), uint64(schema.Optional[int64](f, "parameter_id"))}
	case schema.PutShared:
		return PutShared{readShared(f)}
	case schema.DeleteShared:
		return DeleteShared{readSharedID(f)}
	case schema.NoteDirectory:
		return NoteDirectory{Revision{f.Text("cluster"), uint64(f.Int("record"))}}
	}
	if f.Err == nil {
		f.Err = fmt.Errorf("unknown operation %q; a newer millrace wrote it", op)
	}
	return nil
}

func readTags(f *schema.Fields) (tags []string) {
	for _, v := range schema.Optional[[]any](f, "tags") {
		tag, ok := v.(string)
		f.Require(ok, "tags")
		tags = append(tags, tag)
	}
	return tags
}

func readLimits(f *schema.Fields) Limits {
	limits := Limits{}
	for name, value := range schema.Field[amqp.Table](f, "limits") {
		n, ok := amqp.Int(value)
		f.Require(ok, "limits")
		limits[Limit(name)] = n
	}
	return limits
}

func readHeaderUse(f *schema.Fields, header string) HeaderUse {
	switch off, on := schema.Optional[bool](f, "ignore_"+header), schema.Optional[bool](f, "use_"+header); {
	case off:
		return HeaderOff
	case on:
		return HeaderOn
	}
	return HeaderUnset
}
