package admin

import (
	"fmt"
	"net/http"
	"net/url"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// undoHost brings back a deleted virtual host. The directory answers the client, and asks each group of the host for its part.
func undoHost(r *request) (any, error) {
	name, registry := r.names["name"], r.api.Broker.Registry()
	if query := r.URL.Query(); isPart(r.Request) && query.Has("id") {
		id, err := wholeNumber(query, "id", 0)
		undos, undosErr := wholeNumber(query, "undos", 0)
		if err != nil || undosErr != nil {
			return nil, badRequest("id and undos must be numbers")
		}
		return registry.UndoInGroup(&access.VHost{Name: name, ID: uint32(id), Undos: int(undos)}, r.author(), isTrue(query, "dry_run"))
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	asked := topology.HostUndo{Name: name, DryRun: b.flag("dry_run", false), By: r.author()}
	if b.has("record") {
		asked.Record = b.record("record", 0)
	}
	if b.fault != nil {
		return nil, b.fault
	} else if r.api.Group != 0 {
		return nil, badRequest("this route takes no group")
	}
	asked.InGroup = func(group int, deleted *access.VHost, dryRun bool) (*api.UndoneBulk, error) {
		if group == 0 {
			return registry.UndoInGroup(deleted, asked.By, dryRun)
		}
		part := new(api.UndoneBulk)
		return part, r.awaitAnswer(r.ask(group, url.Values{
			"group": {fmt.Sprint(group)}, "id": {fmt.Sprint(deleted.ID)}, "undos": {fmt.Sprint(deleted.Undos)}, "dry_run": {fmt.Sprint(dryRun)},
		}, nil), part)
	}
	return registry.UndoHost(asked)
}

// awaitAnswer decodes the whole answer of a group, or returns its failure.
func (r *request) awaitAnswer(p *part, answer any) error {
	if !p.await(r.Context()) {
		r.lose(p)
		return r.errMissing()
	}
	if p.status != http.StatusOK {
		return p.refusal(r.memory)
	}
	return p.decode(r.memory, answer)
}
