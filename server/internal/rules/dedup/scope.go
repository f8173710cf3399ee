package dedup

// Within returns a fingerprint that equals another only if their scopes are equal too.
func (f Fingerprint) Within(scope [16]byte) Fingerprint {
	var both [len(f) + len(scope)]byte
	copy(both[copy(both[:], f[:]):], scope[:])
	return Sum(both[:])
}
