// Package ownership decides whose a backup target is, and which broker may change which of its objects. Uploads, cold streams, erasure and
// restore all ask it. It starts no goroutines.
//
//	target := ownership.New(bucket, keys)
//	lease, err := target.Find(ctx, request) // ErrAbsent, ErrFenced
//	err = lease.Establish(ctx, remember)
//	err = lease.Catalog.PutFragment(ctx, object, content)
//
// # Identity
//
// A target has a random id, which each of its lines repeats. The broker logs that id, so replicas and backups have it too. A location
// without the id is absent, however empty it looks: a bare mount point must not get the only copy of a message. A broker takes another
// target only if it has never had one, if an operator has initialized the location, or if it can still read the old one in --cold-from.
//
// # Ownership
//
// A line and its fragments belong to the broker that writes it. They pass to another line in two ways:
//
//   - The same broker goes on with a new line, as after a repair. That counts only while the old line is not written again, because the
//     new one may be a clone's.
//   - An operator lets a line take over another, which fences that one.
//
// The fragments of a line that an operator has deleted pass to the only remaining original, if there is exactly one.
//
// A line may also claim its parent, as after 'restore --if-needed'. That gives no rights. It only tells a restore that the parent is
// believed lost, and the parent's broker deletes the claim as soon as it sees it.
//
// # Layout
//
// All facts are empty objects, so one listing shows them, without a key. They are the only objects that others put in a line's folder,
// apart from the notes of its children.
//
//	new-target                    the location may become a broker's new target
//	LINE/owner/target-ID          the target's id
//	LINE/owner/has-OTHER          the line owns the objects of another, which may have been deleted
//	LINE/owner/taken-MILLIS-BY    the fence: line BY took this one over at this Unix time
//	LINE/owner/claimed-BY         line BY believes that this line's broker is lost
//	LINE/owner/erased-MILLIS-BY   line BY has erased messages from fragments that this one reads
package ownership
