package access

// Remote is an [Authority] that asks a server, so its methods may wait.
type Remote interface {
	Authority
	// Unanswered counts the questions that were refused because the server gave no answer. It lets a caller tell a failure from a refusal.
	Unanswered() uint64
}
