package peer

// HasDescriptor reports whether a new connection from another node leaves the reserve of file descriptors to the log and the index.
// Requests may take half of it, because the nodes' own calls are among them. The other services have few connections.
func (s Service) HasDescriptor(reserveUsed func() float64) bool {
	return s != HTTP || reserveUsed() <= 0.5
}
