// Package scratch manages the temporary folders of benchmarks, which can hold hundreds of megabytes. Remove deletes a
// folder after use, and [Clear] deletes folders left by killed runs.
//
// Clear deletes a folder only if it is ours and unused. It is ours if its name has our pattern, this user owns it, and it
// contains our marker file. It is in use while its creator, or a process that inherited its Lease, is alive. Both hold a
// file lock that the kernel releases however they exit. The package starts no goroutines.
//
//	folder, err := scratch.Make(data, scratch.Bench)
//	cmd.Dir, cmd.ExtraFiles = folder.Path, []*os.File{folder.Lease}
//	defer folder.Remove()
package scratch
