"""Full disks and damaged files, on real file systems."""
