package model

// ParameterName names a shovel, an upstream or a set of upstreams in a virtual host.
type ParameterName struct {
	Component, Name string
}

// Parameter is a value in JSON, and the user who set it.
type Parameter struct {
	Value, Owner string
	OwnerDeleted bool
}

// importParameters replaces parameters by exported ones. An export names an owner, who is now the user of that name, if there is one.
func (h *Host) importParameters(from *Host) {
	for name, p := range from.Parameters {
		_, exists := h.broker.Users[p.Owner]
		p.OwnerDeleted = p.OwnerDeleted || !exists
		h.Parameters[name] = p
	}
}
