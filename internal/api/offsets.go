package api

// StoredOffset is an item of GET /api/stream-offsets/{vhost}/{queue}.
type StoredOffset struct {
	Name     string  `json:"name"`
	Protocol string  `json:"protocol"` // "stream", or "amqp" for a consumer tag
	Offset   uint64  `json:"offset"`   // a stream client's last message, or a tag's next one
	Next     uint64  `json:"next_offset"`
	Lag      *uint64 `json:"lag,omitzero"`
	Expired  bool    `json:"expired"` // retention has removed its next message
}

// TrackingDeletion answers a request to delete stored offsets, or to forget named publishers.
type TrackingDeletion struct {
	Deleted int `json:"deleted"`
	InUse   int `json:"in_use,omitzero"`  // offsets of subscribed consumer tags, which stay
	Skipped int `json:"skipped,omitzero"` // matches that the dry run did not show
}
