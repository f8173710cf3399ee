package modeltest

import (
	"encoding/json"
	"fmt"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// parameterValues have a place for a number. None moves a message: the shovel's queues never exist, and no policy names an upstream.
var parameterValues = map[string]string{
	"shovel": `{"dest-predeclared":true,"dest-queue":"nowhere","dest-uri":"amqp://","reconnect-delay":0,` +
		`"src-predeclared":true,"src-prefetch-count":%d,"src-queue":"nothing","src-uri":"amqp://"}`,
	"federation-upstream":     `{"max-hops":%d,"uri":"amqp://nobody:secret@/elsewhere"}`,
	"federation-upstream-set": `[{"max-hops":%d,"upstream":"b0"}]`,
}

// setParameter sets a parameter as any administrator who may enter its virtual host.
func setParameter(r *run) {
	h := r.host()
	user := pickIf(r, keys(h.Permissions), func(name string) bool { return r.m.Users[name].Tag == "administrator" })
	name := model.ParameterName{Component: pick(r, keys(parameterValues)...), Name: pick(r, "b0", "b1")}
	r.skipUnless(name.Component != "shovel" || user == model.Admin && r.m.Hosts["/"] != nil) // both ends are there
	value := fmt.Sprintf(parameterValues[name.Component], pick(r, 1, 2))
	h.Parameters[name] = model.Parameter{Value: value, Owner: user}
	r.plan("%s: %s sets %v to %s", h.Name, user, name, value)
	r.expectAccepted(r.requestAs(user, "PUT", path("parameters", name.Component, h.Name, name.Name), object{"value": json.RawMessage(value)}, nil), true)
}

func clearParameter(r *run) {
	h := r.host()
	name := model.ParameterName{Component: pick(r, keys(parameterValues)...), Name: pick(r, "b0", "b1")}
	_, exists := h.Parameters[name]
	delete(h.Parameters, name)
	r.plan("%s: clear %v", h.Name, name)
	r.expectAccepted(r.request("DELETE", path("parameters", name.Component, h.Name, name.Name), nil, nil), exists)
}
