package testenv

// This file makes reads of a file wait, as they do on a hung disk.
