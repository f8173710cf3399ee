package bridge

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// A cleanup needs the old password, which the parameters no longer have. So a [Leaver] has a record in its virtual host's client state, and
// so does each of its former sources. The link's record is written before it runs, because the term may end before the runner hears of a
// change. The next supervisor gives the records to the link's runner, which compares them with the current plan as after any change.

// cleanupRecord is stored as JSON. Texts that may not be UTF-8 are byte slices.
type cleanupRecord struct {
	Kind   Kind          `json:"kind"`
	Name   string        `json:"name"`
	Local  []byte        `json:"local,omitempty"`
	Remote []byte        `json:"remote,omitempty"`
	Owner  []byte        `json:"owner,omitempty"`
	Delay  time.Duration `json:"delay"`
	Since  time.Time     `json:"since,omitzero"`   // when the link was removed, or left the source
	Source *int          `json:"source,omitempty"` // a former source's index in [Leaver.Sources]
	Saved
}

// encode returns the record of a job, or nil if it needs none. The link must not be running.
func (r *runner) encode(j *job, since time.Time, source *int) []byte {
	link, ok := j.Link.(Leaver)
	if !ok || len(link.Sources()) == 0 || j.Transient && since.IsZero() {
		return nil
	}
	record := cleanupRecord{
		Kind: j.Kind, Name: j.Name, Local: []byte(j.Local), Remote: []byte(j.Remote),
		Delay: j.ReconnectDelay, Since: since, Source: source, Saved: link.Save(),
	}
	if since.IsZero() {
		record.Queue = nil // the link keeps the current name itself
	}
	if j.Owner != (access.SavedLogin{}) {
		record.Owner = j.Owner.AppendTo(nil)
	}
	value, _ := json.Marshal(record) // all its fields encode
	return value
}

func (r *runner) recordKey() string { return schema.BridgeCleanup.Key(r.key.ID()) }

// saveLink updates the link's own record.
func (r *runner) saveLink(j *job) { j.store(r.recordKey(), r.encode(j, j.removed, nil)) }

// addFormerSource notes and logs a source to leave.
func (r *runner) addFormerSource(j *job, source int) {
	f := formerSource{job: j, uri: j.Link.(Leaver).Sources()[source], since: time.Now(), key: r.recordKey() + "/" + rand.Text()}
	j.store(f.key, r.encode(j, f.since, &source))
	r.former = append(r.former, f)
}

// store logs a record if it has changed, or removes it if value is nil. After a failure the cleanup goes on in memory.
func (j *job) store(key string, value []byte) {
	if old, err := j.host.LoadState(key); err == nil && bytes.Equal(old, value) {
		return
	}
	if err := j.host.StoreState(broker.StateChange{Key: key, Value: value}); err != nil && !errors.Is(err, broker.ErrNotLeader) {
		j.log.logger.Warn("cannot log the state of a bridge's cleanup", "error", err)
	}
}

// stateKeys returns the keys of a virtual host's client state that have a prefix.
func stateKeys(vh *broker.VHost, prefix schema.KeyPrefix) (keys []string) {
	for _, k := range vh.ClientKeys.Stored(func(p schema.KeyPrefix) bool { return p == prefix }) {
		keys = append(keys, k.Key)
	}
	return keys
}

// resume adds a runner for each link of a virtual host that has records. No link runs yet.
func (s *Supervisor) resume(vh *broker.VHost, runners map[Key]*runner) {
	for _, key := range stateKeys(vh, schema.BridgeCleanup) {
		value, err := vh.LoadState(key)
		if err == nil {
			err = s.resumeRecord(vh, key, value, runners)
		}
		if errors.Is(err, errMalformed) {
			_ = vh.StoreState(broker.StateChange{Key: key}) // otherwise the next start tries again
		}
		if err != nil {
			s.cfg.Logger.Warn("cannot resume a bridge's cleanup; it may have left a queue at its source", "vhost", vh.Name, "error", err)
		}
	}
	s.abandonUnwanted(vh, runners)
}

// errMalformed gives no details, which could quote a password.
var errMalformed = errors.New("its record is malformed")

func (s *Supervisor) resumeRecord(vh *broker.VHost, key string, value []byte, runners map[Key]*runner) (err error) {
	var record cleanupRecord
	if json.Unmarshal(value, &record) != nil || s.cfg.Resumers[record.Kind] == nil {
		return errMalformed
	}
	plan := &Plan{Key: Key{record.Kind, vh.Name, record.Name, string(record.Local), string(record.Remote)}, ReconnectDelay: record.Delay, host: vh}
	if record.Owner != nil {
		if plan.Owner, err = access.ParseSavedLogin(record.Owner); err != nil {
			return errMalformed
		}
	}
	link, err := s.cfg.Resumers[record.Kind](s.cfg.Broker, vh, plan.Key, record.Saved)
	if err != nil || record.Source != nil && uint(*record.Source) >= uint(len(link.Sources())) {
		return errMalformed
	}
	plan.Link = link
	r := cmp.Or(runners[plan.Key], newRunner(s, plan.Key))
	runners[plan.Key] = r
	j := r.newJob(plan)
	if j.resumed = true; record.Source == nil {
		r.last, j.removed = j, record.Since
	} else {
		r.former = append(r.former, formerSource{job: j, uri: link.Sources()[*record.Source], since: record.Since, key: key})
	}
	return nil
}
