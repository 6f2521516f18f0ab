package filesys

// This file carries owner, group, mode, ACLs, SELinux label and other extended attributes over to a file or
// directory that replaces another. It does not carry timestamps, chattr flags, or anything that gives a program
// privileges. It works on Linux only.
