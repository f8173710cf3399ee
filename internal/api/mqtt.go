package api

// MQTTSession is a row of GET /api/mqtt-sessions.
type MQTTSession struct {
	VHost         string `json:"vhost"`
	ClientID      string `json:"client_id"`
	Connected     bool   `json:"connected"`
	Connection    string `json:"connection,omitzero"`
	Queue         string `json:"queue"`
	Messages      int    `json:"messages"`
	Subscriptions int    `json:"subscriptions"`
	ExpiresIn     *int   `json:"expires_in_seconds,omitzero"`
}

// MQTTSubscription is a row of GET /api/mqtt-subscriptions.
type MQTTSubscription struct {
	VHost    string `json:"vhost"`
	ClientID string `json:"client_id"`
	Filter   string `json:"filter"`
	QoS      int    `json:"qos"`
}

// RetainedMessage is a row of GET /api/mqtt-retained. It lacks the optional fields if it has just left the log.
type RetainedMessage struct {
	VHost       string  `json:"vhost"`
	Topic       string  `json:"topic"`
	Record      uint64  `json:"record"`
	Bytes       int     `json:"bytes"`
	PublishedAt *int64  `json:"published_at,omitzero"` // ms
	QoS         *int    `json:"qos,omitzero"`
	Payload     *string `json:"payload,omitzero"`          // the start, if the user may read the topic
	Encoding    string  `json:"payload_encoding,omitzero"` // string or base64

	Decoded *DecodedPayload `json:"payload_decoded,omitzero"`
}

// MQTTDeletion is the answer to DELETE /api/mqtt-sessions/{vhost} and /api/mqtt-retained/{vhost}.
type MQTTDeletion struct {
	Deleted int `json:"deleted"`
	Refused int `json:"refused"`          // for lack of permission
	Skipped int `json:"skipped,omitzero"` // because the dry run did not show them
	// Messages counts those of the deleted sessions.
	Messages int `json:"messages,omitzero"`
	// Record is the one to undo. It is 0 in a dry run, and if the disk had no room for it.
	Record uint64 `json:"record,omitzero"`
}
