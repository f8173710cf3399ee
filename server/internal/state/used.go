package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Used is what outlasts the deletion of virtual hosts and users, and the loss of records. Snapshots and checkpoints hold it as an entry, because the
// records that it follows from may be gone.
type Used struct {
	LastHost uint32 // the highest virtual host id ever used
	LastUser uint64 // the highest user id ever used
	Users    bool   // there has been a user

	rewound   segment.LSN // the record to which a restore or recovery last took the log back, or 0; it does not change while clients are served
	positions Positions
}

// note applies a logged change.
func (u *Used) note(c access.Change) {
	switch c := c.(type) {
	case access.PutVHost:
		u.LastHost = max(u.LastHost, c.VHost.ID)
	case access.PutUser:
		u.LastUser, u.Users = max(u.LastUser, c.User.ID), true
	}
}

func (u Used) appendTo(dst []byte) []byte { return u.appendWith(dst, nil) }

// appendWith adds the field that only checkpoints have: see [State.CheckpointRepeats].
func (u Used) appendWith(dst, repeats []byte) []byte {
	if u.LastUser != 0 {
		dst = amqp.AppendInt64Field(dst, "last_user", int64(u.LastUser))
	}
	dst = amqp.AppendUint32Field(dst, "last_vhost", u.LastHost)
	dst = amqp.AppendTextField(dst, "op", schema.NoteUsed)
	if u.positions != "" {
		dst = amqp.AppendTextField(dst, "positions", string(u.positions))
	}
	if repeats != nil {
		dst = amqp.AppendTextField(dst, "repeats", string(repeats))
	}
	if u.rewound != 0 {
		dst = amqp.AppendInt64Field(dst, "rewound", int64(u.rewound))
	}
	return amqp.AppendFlagField(dst, "users", u.Users)
}

// applyUsed applies the entry that Used.appendTo encodes.
func (r *Replayer) applyUsed(t amqp.Table) error {
	f := schema.Fields{Table: t}
	u := &r.state.Used
	u.LastHost = max(u.LastHost, uint32(f.Int("last_vhost")))
	u.LastUser = max(u.LastUser, uint64(schema.Optional[int64](&f, "last_user")))
	u.Users = f.Flag("users") || u.Users
	u.rewound = max(u.rewound, segment.LSN(f.OptionalInt("rewound")))
	if p := schema.Optional[string](&f, "positions"); len(p) > len(u.positions) {
		u.positions = Positions(p)
	}
	r.knowsUsed = true
	if repeats := schema.Optional[string](&f, "repeats"); repeats != "" {
		return r.state.repeats.load(repeats)
	}
	return f.Err
}

// LastHostIn returns [Used.LastHost] if that is what a snapshot entry states, and otherwise 0.
func LastHostIn(entry []byte) uint32 {
	field, _, _ := amqp.RawTable(entry).Lookup("last_vhost") // a malformed entry states nothing
	id, _ := field.Int()
	return uint32(id)
}

// ReserveHostIDs prevents the reuse of virtual host ids if the loaded topology does not say which were used, as in folders of released
// versions. Each id took a record, so none is higher than last, the number of the log's last record.
func (r *Replayer) ReserveHostIDs(last segment.LSN) {
	const limit = 1 << 31 // leaves half of the ids; no broker has created that many virtual hosts
	if r.hasTopology && !r.knowsUsed {
		r.state.Used.LastHost, r.state.reservedIDs = max(r.state.Used.LastHost, uint32(min(last, limit))), true
	}
}
