package sqlserver

// errorInfo is one row of the error table.
type errorInfo struct {
	class  Class
	advice string
}

// lookUpError classifies a SQL Server error number. The numbers come from the message documentation; which number
// a given situation produces must be validated on a real server.
func lookUpError(number int32) errorInfo {
	tables := []func(int32) errorInfo{mirroringErrors, witnessErrors, groupErrors, databaseErrors, loginErrors}
	for _, table := range tables {
		if m := table(number); m.class != ClassOther {
			return m
		}
	}
	return errorInfo{}
}

// mirroringErrors classifies the errors of ALTER DATABASE ... SET PARTNER.
func mirroringErrors(number int32) errorInfo {
	switch number {
	case 1404: // The command failed because the database mirror is busy.
		return errorInfo{ClassRetry, adviceAgain}
	case 1421: // Communications to the remote server instance failed to complete before its timeout.
		return errorInfo{ClassRetry, "it may have been done; the state is read again, then " + adviceAgain}
	case 1428: // The database is in a wrong state for the request.
		return errorInfo{ClassRetry, adviceAgain}
	case 1438: // The server rejected the configure request.
		return errorInfo{ClassRetry, adviceAgain}
	case 1413: // Communications failed before mirroring was fully started.
		return errorInfo{ClassRetry, adviceConnect}
	case 1415: // The operation failed.
		return errorInfo{ClassRetry, adviceErrorLog}
	case 1474, 1479: // Connection error; connection timed out.
		return errorInfo{ClassRetry, adviceConnect}
	case 1470: // The alter request is only valid on the principal.
		return errorInfo{ClassWrongHost, adviceOther}
	case 1422: // The mirror is not caught up.
		return errorInfo{ClassPrecondition, "wait until every database is SYNCHRONIZED"}
	case 1447: // The partner is not up or not connected.
		return errorInfo{ClassPrecondition, adviceConnect}
	case 1455: // Not in the correct state for a forced service.
		return errorInfo{ClassPrecondition, "service can be forced only while the principal is disconnected"}
	case 1477: // Safety is not FULL.
		return errorInfo{ClassPrecondition, "set the session's SAFETY to FULL"}
	case 1418, 1449: // The address cannot be reached, or is not an address.
		return errorInfo{ClassPrecondition, adviceConnect}
	case 1446: // Already the witness.
		return errorInfo{ClassDone, ""}
	case 1473: // This edition does not allow changing the safety level.
		return errorInfo{ClassHuman, "this edition of SQL Server does not allow changing the safety level"}
	case 1476: // TIMEOUT exceeds the maximum.
		return errorInfo{ClassHuman, "choose a PARTNER TIMEOUT from 5 to 32767 seconds"}
	case 1424: // The partner has a more recent value of the property, which was not changed.
		return errorInfo{ClassRetry, "the partner has a newer value of this setting; " + adviceAgain}
	case 1425: // The property's value is invalid.
		return errorInfo{ClassHuman, "correct the value that the message names"}
	case 1450: // No worker thread could be created.
		return errorInfo{ClassRetry, adviceResources}
	case 1486: // The mirroring transport is disabled in the endpoint's configuration.
		return errorInfo{ClassPrecondition, "start this instance's mirroring endpoint: ALTER ENDPOINT ... STATE = STARTED"}
	case 1463: // Not available in this edition.
		return errorInfo{ClassHuman, "use Standard, Enterprise or Developer edition for the partners"}
	case 1406: // Unable to force service safely.
		return errorInfo{ClassHuman, "remove mirroring and recover the database, if its last state is acceptable"}
	case 1430: // The session is unstable.
		return errorInfo{ClassHuman, adviceErrorLog}
	case 1457: // Synchronization was interrupted: the database is inconsistent.
		return errorInfo{ClassHuman, adviceRebuild}
	case 1459: // Mirroring metadata could not be read.
		return errorInfo{ClassHuman, adviceErrorLog}
	case 1462: // Redo failed permanently; cannot be resumed.
		return errorInfo{ClassHuman, adviceRebuild}
	case 1453, 1454, 1458: // Suspended by an error, here or there.
		return errorInfo{ClassHuman, "fix the cause in the error log (a full disk, a damaged page), then resume"}
	case 1408, 1409, 1411, 1412, 1475, 1478: // The mirror's copy lacks log.
		return errorInfo{ClassHuman, "restore the missing log backups on the mirror WITH NORECOVERY"}
	case 1405, 1407, 1410, 1419, 1448, 1460, 1464, 1465, 1466, 1467, 1469: // A copy is missing, or unfit for mirroring.
		return errorInfo{ClassHuman, adviceErrorLog}
	case 1468: // Not on a database that is mirrored or in a group.
		return errorInfo{ClassHuman, "this cannot be done to a database that is mirrored or in an availability group"}
	case 1416, 1451: // Not configured for mirroring; no metadata.
		return errorInfo{ClassNotMirrored, "set up mirroring, or take the database out of the agent's configuration"}
	default:
		return errorInfo{}
	}
}

// witnessErrors classifies the errors of ALTER DATABASE ... SET WITNESS, and of quorum.
func witnessErrors(number int32) errorInfo {
	switch number {
	case 1426: // All three must be interconnected and the mirror caught up.
		return errorInfo{ClassPrecondition, "partners and witness must all be connected and SYNCHRONIZED"}
	case 1431: // Neither the partner nor the witness is available.
		return errorInfo{ClassPrecondition, "bring the partner or the witness back"}
	case 1456: // The command could not be sent to the remote instance.
		return errorInfo{ClassPrecondition, "check that the partner and the witness are running and that their endpoints " +
			"reach each other"}
	case 1445: // Bypassing recovery: no quorum or no link.
		return errorInfo{ClassPrecondition, "bring the partner or the witness back"}
	case 1433: // The three did not stay connected during the command; there may be no witness now.
		return errorInfo{ClassRetry, "the session may have no witness now; the state is read again, then " + adviceAgain}
	case 1427, 1429: // The instance could not act as the witness; it is one of the partners.
		return errorInfo{ClassHuman, "the witness must be a third instance with an endpoint for the role WITNESS or ALL"}
	case 1439: // There is no witness.
		return errorInfo{ClassDone, ""}
	default:
		return errorInfo{}
	}
}

// groupErrors classifies the errors of ALTER AVAILABILITY GROUP.
func groupErrors(number int32) errorInfo {
	switch number {
	case 41113, 41131, 41165, 41166: // A failover is pending; coming online timed out; the replica is in use.
		return errorInfo{ClassRetry, adviceAgain}
	case 41163, 41164: // Waiting for the primary or the resolving role failed.
		return errorInfo{ClassRetry, adviceAgain}
	case 41138, 41151: // The database is busy with another operation; the groups' manager has not started yet.
		return errorInfo{ClassRetry, adviceAgain}
	case 41104: // The group did not come online, because of an earlier error.
		return errorInfo{ClassRetry, adviceAgain + "; if it persists, " + adviceErrorLog}
	case 41100: // The group or its local replica does not exist.
		return errorInfo{ClassNotMirrored, "check the group's name, and that this instance has joined the group"}
	case 47104: // Only a cluster manager may do this to a group with CLUSTER_TYPE = EXTERNAL.
		return errorInfo{ClassHuman, "use witnessctl; by hand, first set the session context external_cluster to yes"}
	case 47105: // Availability groups are not enabled.
		return errorInfo{ClassHuman, "enable availability groups on this instance and restart it"}
	case 47108: // The group's configuration-only replica does not allow this configuration.
		return errorInfo{
			ClassHuman,
			"this version does not allow the setting in a group with a configuration-only replica: update SQL Server, " +
				"or make the third replica synchronous",
		}
	case 47109: // A configuration-only replica cannot become primary.
		return errorInfo{ClassHuman, "this instance is the configuration-only replica: run the agents on the other two"}
	case 41191: // The last primary has a higher version.
		return errorInfo{ClassHuman, "update this instance to the version of the last primary"}
	case 41190, 41121: // The local replica is in no state, or no role, to process the command.
		return errorInfo{ClassRetry, adviceAgain}
	case 41150, 41160: // Taking it offline failed; designating the primary failed.
		return errorInfo{ClassRetry, adviceErrorLog}
	case 41122: // Already primary.
		return errorInfo{ClassDone, ""}
	case 41140: // Not the primary.
		return errorInfo{ClassWrongHost, adviceOther}
	case 41142, 41134: // Cannot become primary: a database is not synchronized or not joined.
		return errorInfo{
			ClassPrecondition,
			"SQL Server knows of commits that this replica may lack; bring the other host back, or accept the loss " +
				"by hand",
		}
	case 41143, 41144: // The local replica has failed.
		return errorInfo{ClassHuman, adviceErrorLog}
	case 47116: // Lease updates are not enabled for this group.
		return errorInfo{
			ClassHuman,
			"the group was created without WRITE_LEASE_VALIDITY: set write_lease to 0, or recreate the group",
		}
	case 47119: // The lease is still valid for longer than was asked, and cannot be shortened.
		return errorInfo{ClassDone, "an earlier, longer write lease is still valid, and cannot fence until it expires"}
	case 19407: // The lease has expired.
		return errorInfo{ClassUnavailable, "the write lease has expired; the agent renews it while this host is primary"}
	default:
		return errorInfo{}
	}
}

// databaseErrors classifies the errors of opening, reading and writing.
func databaseErrors(number int32) errorInfo {
	switch number {
	case 952: // In transition.
		return errorInfo{ClassRetry, adviceAgain}
	case 954: // Acts as a mirror.
		return errorInfo{ClassUnavailable, adviceRole}
	case 955: // Lacks a quorum.
		return errorInfo{ClassUnavailable, "bring the mirror or SQL Server's witness back"}
	case 956: // Not yet synchronized.
		return errorInfo{ClassUnavailable, adviceRole}
	case 976, 978, 979, 983: // The replica is not readable, not readable by this connection, or RESOLVING.
		return errorInfo{ClassUnavailable, adviceRole}
	case 988: // Lacks a quorum of nodes: reads and writes are refused while a required secondary is missing.
		return errorInfo{ClassUnavailable, "a required secondary is missing, or the write lease has expired; " +
			"bring the other replicas back"}
	case 911, 942, 945, 922, 926, 927: // No such database; offline; damaged files; recovering; suspect; restoring.
		return errorInfo{ClassUnavailable, adviceErrorLog}
	case 1105, 9002: // The data files are full; the log is full.
		return errorInfo{ClassDisk, adviceLogBackup}
	case 823, 824, 825, 832, 9001, 3314: // I/O errors; the log is not available; undo failed.
		return errorInfo{ClassDisk, adviceDisk}
	case 701, 17300, 8645, 10928: // No memory, no workers.
		return errorInfo{ClassRetry, adviceResources}
	case 1205: // Deadlock.
		return errorInfo{ClassRetry, adviceAgain}
	case 6005: // SHUTDOWN is in progress.
		return errorInfo{ClassUnavailable, "the instance is being shut down"}
	default:
		return errorInfo{}
	}
}

// loginErrors classifies login and permission errors.
func loginErrors(number int32) errorInfo {
	switch number {
	case 18456, 18452, 4060, 4064:
		return errorInfo{ClassLogin, adviceLogin}
	case 18470: // The login is disabled.
		return errorInfo{ClassLogin, "enable the agent's login: ALTER LOGIN ... ENABLE"}
	case 18486: // The login is locked out.
		return errorInfo{ClassLogin, "correct password_file on both hosts, then ALTER LOGIN ... WITH PASSWORD = ... UNLOCK"}
	case 18487, 18488: // The password has expired, or must be changed.
		return errorInfo{ClassLogin, "set a new password with CHECK_EXPIRATION = OFF, and put it into password_file"}
	case 17809: // The limit on user connections is reached.
		return errorInfo{ClassLogin, "close connections, or raise the server option user connections"}
	case 17142, 18461: // The service is paused; single-user mode.
		return errorInfo{ClassLogin, "resume the service, or end its single-user mode"}
	case 17892: // A logon trigger has refused the login.
		return errorInfo{ClassLogin, "let the agent's login pass the logon trigger"}
	case 18401, 18451, 17187: // Script upgrade; only administrators may connect; not ready for connections yet.
		return errorInfo{ClassRetry, "the instance has only just started, or is being upgraded"}
	case 229, 230, 262, 297, 300, 916, 3704, 5011, 15151, 15247: // Permission denied.
		return errorInfo{ClassLogin, "run deploy/sqlserver/create-login.sql for this mode: the login lacks a permission"}
	default:
		return errorInfo{}
	}
}

// showsFailingServer reports whether an error at login means that the instance cannot serve any client, as
// opposed to refusing this login.
func showsFailingServer(number int32) bool {
	switch number {
	case 701, 802, 8645, 17189, 17300, 17803, 6005: // Out of memory or threads; shutting down.
		return true
	default:
		return lookUpError(number).class == ClassDisk
	}
}
