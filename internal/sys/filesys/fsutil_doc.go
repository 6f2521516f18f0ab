package filesys

// This file inspects paths, free space and mount points.
