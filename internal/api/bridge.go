package api

// The kinds of bridges. An upstream has any number of links.
const (
	Shovel   = "shovel"
	Upstream = "upstream"
)

// Bridge is a row of GET /api/bridges: a shovel, a federation link, or an unused upstream, which lacks the optional fields.
type Bridge struct {
	VHost     string    `json:"vhost"`
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	ID        string    `json:"id,omitzero"`
	State     string    `json:"state"`
	Since     string    `json:"since,omitzero"`
	Cause     string    `json:"cause,omitzero"`
	From      BridgeEnd `json:"from"`
	To        BridgeEnd `json:"to"`
	Forwarded int64     `json:"forwarded"`
	Rate      *Rate     `json:"forwarded_details,omitzero"`
	Pending   *int64    `json:"pending,omitzero"`
	Failures  *int64    `json:"failures,omitzero"`
	Backlog   *int64    `json:"backlog,omitzero"`   // messages at the source, if known
	Remaining *int64    `json:"remaining,omitzero"` // messages until a shovel deletes itself
}

// BridgeEnd is a bridge's source or destination.
type BridgeEnd struct {
	Protocol string `json:"protocol,omitzero"`
	URI      string `json:"uri,omitzero"` // without credentials; empty in the bridge's own virtual host
	Queue    string `json:"queue,omitzero"`
	Exchange string `json:"exchange,omitzero"`
	Key      string `json:"key,omitzero"`
	Address  string `json:"address,omitzero"`
}

// Rate is the growth of a counter.
type Rate struct {
	PerSecond float64 `json:"rate"`
}
