package api

// ClusterSummary is the field millrace_cluster of GET /api/overview.
type ClusterSummary struct {
	Leader  string `json:"leader"`          // of group 0
	Groups  int    `json:"groups,omitzero"` // if there are several
	Nodes   int    `json:"nodes"`
	Running int    `json:"running"`
	MayFail int    `json:"may_fail"`
}

// ObjectTotals is the field object_totals of GET /api/overview.
type ObjectTotals struct {
	Queues      int `json:"queues"`
	Exchanges   int `json:"exchanges"`
	Connections int `json:"connections"`
	Channels    int `json:"channels"`
	Consumers   int `json:"consumers"`
}

// Finding is a problem that an operator should look at, and a row of GET /api/attention.
type Finding struct {
	Kind   string `json:"kind"`   // docs/reference/attention.md explains each
	Urgent bool   `json:"urgent"` // clients are blocked, soon will be, or would be after one more failure; or the backup is stuck
	Text   string `json:"text"`
	Advice string `json:"advice"`

	// The other fields name the objects that the finding is about.
	VHost    string  `json:"vhost,omitzero"`
	Queue    string  `json:"queue,omitzero"`
	Node     string  `json:"node,omitzero"`
	Bridge   string  `json:"bridge,omitzero"`
	Group    *int    `json:"group,omitzero"`    // that has not answered
	Exchange *string `json:"exchange,omitzero"` // of unroutable messages
	Key      *string `json:"routing_key,omitzero"`

	DeadLetters bool   `json:"dead_letters,omitzero"` // Queue is filling with failed messages
	Source      string `json:"source,omitzero"`       // the queue in which most of the latest have failed
}
