//go:build leases

package segment

// strictLeases makes the memory of a finished mapping unreadable for ever, instead of leaving its addresses to the next
// mapping. So using a record after its lease always ends the process at once, and not only with luck. It is for tests.
const strictLeases = true
