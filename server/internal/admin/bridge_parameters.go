package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// shownValue returns the value of a bridge's parameter. Only its owner and administrators see the passwords.
func (r *request) shownValue(p access.VHostParameter) json.RawMessage {
	if r.seesPasswords(p) {
		return json.RawMessage(p.Value)
	}
	return json.RawMessage(spec.Redact(p.Value))
}

func (r *request) seesPasswords(p access.VHostParameter) bool {
	return r.user.MayAdminister() || p.Owner.Identity == r.user.Identity()
}

// putBridgeParameter sets a shovel, an upstream or a set of upstreams. The user becomes its owner.
func (r *request) putBridgeParameter() (any, error) {
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("value")
	if b.fault != nil {
		return nil, b.fault
	}
	value, err := json.Marshal(b.fields["value"])
	if err != nil {
		return nil, err
	}
	p := access.VHostParameter{
		VHost: r.names["vhost"], Component: r.names["component"], Name: r.names["parameter"], Value: string(value), Owner: r.user.AsOwner(),
	}
	// Another user would become the owner, and could then read the passwords, or use them for other queues.
	present, existed := r.api.Broker.Access().VHostParameter(p.VHost, p.Component, p.Name)
	if existed && r.seesPasswords(present) {
		p.Value = spec.KeepPasswords(p.Value, present.Value)
	}
	if err := r.checkBridge(p); err != nil {
		return nil, err
	}
	return done{created: !existed}, r.changeChecked(access.SetVHostParameter{Parameter: p})
}

func (r *request) clearBridgeParameter() (any, error) {
	if _, ok := r.api.Broker.Access().VHostParameter(r.names["vhost"], r.names["component"], r.names["parameter"]); !ok {
		return nil, notFound // a refusal by another group's leader arrives only as text
	}
	err := r.change(access.ClearVHostParameter{VHost: r.names["vhost"], Component: r.names["component"], Name: r.names["parameter"]})
	if errors.Is(err, access.ErrNoParameter) {
		return nil, notFound
	}
	if err == nil && r.names["component"] == spec.UpstreamComponent && isTrue(r.URL.Query(), "policies") {
		err = r.dropPoliciesOfUpstream(r.names["parameter"])
	}
	return done{}, err
}

// dropPoliciesOfUpstream deletes the policies that our clients create with an upstream, unless they have been given other settings.
func (r *request) dropPoliciesOfUpstream(upstream string) error {
	c, err := r.caller()
	if err != nil {
		return err
	}
	for _, target := range []string{"exchanges", "queues"} {
		p, _ := c.Host.PolicyNamed("federate-"+upstream+"-"+target, false)
		settings := maps.Clone(p.Definition)
		delete(settings, policy.KeyAdditive)
		if len(settings) != 1 || settings[policy.KeyUpstream] != upstream {
			continue
		}
		r.names["policy"] = p.Name
		if _, err := r.dropPolicy(false); err != nil {
			return err
		}
	}
	return nil
}

// invalidParameter is a refusal in RabbitMQ's format.
func invalidParameter(cause error) error {
	return badRequest("Validation failed\n\n" + cause.Error() + "\n")
}

// checkBridge refuses a malformed parameter, and one that asks for more than the user may do. A running bridge is checked again like any
// client, so this only makes the refusal prompt.
func (r *request) checkBridge(p access.VHostParameter) error {
	uris, err := spec.Check(p.Component, p.VHost, p.Name, p.Value)
	if err != nil {
		return invalidParameter(err)
	}
	for _, u := range uris {
		if err := r.checkURI(u); err != nil {
			return invalidParameter(err)
		}
	}
	if p.Component != spec.ShovelComponent {
		return nil // what a link of an upstream touches depends on the policies
	}
	s, _ := spec.ParseShovel(p.Value) // Check has read it
	if err := r.checkLocalEnd(&s.Source.End, access.Read); err != nil {
		return err
	}
	return r.checkLocalEnd(&s.Destination.End, access.Write)
}

func (r *request) checkURI(u spec.URI) error {
	if u.ActsAsOwner() {
		if p, exists := r.api.Broker.Access().Locate(u.VHost); !exists || !r.mayEnter(p.Host.Name) {
			return fmt.Errorf("user %q may not connect to vhost %q", r.user.Name, u.VHost)
		}
		return nil
	}
	if u.NamesFiles() && !r.user.MayAdminister() {
		return errors.New("only an administrator may name the broker's files in a URI: cacertfile, certfile and keyfile")
	}
	return r.api.checkBridgeHosts(u)
}

func (a *API) checkBridgeHosts(uris ...spec.URI) error {
	if a.CheckBridgeHosts == nil {
		return nil
	}
	return a.CheckBridgeHosts(uris...)
}

// checkLocalEnd refuses a shovel's end in this broker if the user may not read from it, or write to it.
func (r *request) checkLocalEnd(e *spec.End, o access.Operation) error {
	for _, u := range e.URIs {
		if !u.ActsAsOwner() {
			continue
		}
		p, _ := r.api.Broker.Access().Locate(u.VHost)
		permits := r.permits(p.Host.Name)
		var err error
		switch queue := e.QueueName(); {
		case queue != "" && o == access.Read:
			err = permits.Check(o, access.Queue(queue))
		case queue != "":
			err = permits.Check(o, access.Exchange(""))
		case e.HasExchange:
			err = permits.Check(o, access.Exchange(e.Exchange))
		}
		if err == nil && e.Queue != "" && !e.Predeclared && r.lacksQueue(u.VHost, e.Queue) {
			err = permits.Check(access.Configure, access.Queue(e.Queue))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lacksQueue reports whether a queue is known not to exist. The queues of other groups are unknown.
func (r *request) lacksQueue(vhost, name string) bool {
	p, _ := r.api.Broker.Access().Locate(vhost)
	h := r.api.Monitor.Host(p.Host.Name)
	return !p.Remote() && (h == nil || h.QueueNamed(name) == nil)
}

// checkImportedBridges refuses an import with a bridge that is malformed or may not reach its host.
func (a *API) checkImportedBridges(d *definitions.Definitions) error {
	var faults definitions.Faults
	for _, b := range d.Bridges {
		if err := a.checkBridgeHosts(b.URIs...); err != nil {
			faults.Add(b.Where, "%s", err)
		}
	}
	return faults.Err()
}

// exportedBridge has the passwords.
func exportedBridge(s *access.State, p access.VHostParameter) object {
	o := object{"component": p.Component, "name": p.Name, "value": json.RawMessage(p.Value)}
	if p.Owner != (access.SavedLogin{}) {
		o["owner"] = definitions.ExportOwner(s, p.Owner)
	}
	return o
}
