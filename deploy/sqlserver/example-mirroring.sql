-- Create the endpoints, and open their ports in the firewall. Replace each <password> with a new one, in quotes.
-- Skip CREATE MASTER KEY where master has a key. Keep the whole value that each SELECT returns (sqlcmd -y 0).
-- On sql1:
CREATE MASTER KEY ENCRYPTION BY PASSWORD = <password>;
CREATE CERTIFICATE [endpoint_sql1] WITH SUBJECT = 'Database mirroring endpoint', START_DATE = '20200101',
  EXPIRY_DATE = '20991231';
CREATE ENDPOINT [Mirroring] STATE = STARTED AS TCP (LISTENER_PORT = 5022)
  FOR DATABASE_MIRRORING (AUTHENTICATION = CERTIFICATE [endpoint_sql1], ENCRYPTION = REQUIRED ALGORITHM AES,
  ROLE = ALL);
SELECT CONVERT(nvarchar(max), CERTENCODED(CERT_ID(N'endpoint_sql1')), 1) AS encoded;
-- On sql2:
CREATE MASTER KEY ENCRYPTION BY PASSWORD = <password>;
CREATE CERTIFICATE [endpoint_sql2] WITH SUBJECT = 'Database mirroring endpoint', START_DATE = '20200101',
  EXPIRY_DATE = '20991231';
CREATE ENDPOINT [Mirroring] STATE = STARTED AS TCP (LISTENER_PORT = 5022)
  FOR DATABASE_MIRRORING (AUTHENTICATION = CERTIFICATE [endpoint_sql2], ENCRYPTION = REQUIRED ALGORITHM AES,
  ROLE = ALL);
SELECT CONVERT(nvarchar(max), CERTENCODED(CERT_ID(N'endpoint_sql2')), 1) AS encoded;

-- Let the instances connect to each other. Fill in the values from above, without quotes.
-- On sql1:
CREATE LOGIN [endpoint_sql2] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql2') IS NULL CREATE USER [endpoint_sql2] FOR LOGIN [endpoint_sql2];
CREATE CERTIFICATE [endpoint_sql2] AUTHORIZATION [endpoint_sql2] FROM BINARY = <certificate of sql2>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql2];
-- On sql2:
CREATE LOGIN [endpoint_sql1] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql1') IS NULL CREATE USER [endpoint_sql1] FOR LOGIN [endpoint_sql1];
CREATE CERTIFICATE [endpoint_sql1] AUTHORIZATION [endpoint_sql1] FROM BINARY = <certificate of sql1>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql1];

-- Back up each database. Pause scheduled log backups until mirroring has started.
-- On sql1:
ALTER DATABASE [app] SET RECOVERY FULL;
BACKUP DATABASE [app] TO DISK = N'witnessd-app.bak' WITH FORMAT;
BACKUP LOG [app] TO DISK = N'witnessd-app.trn' WITH FORMAT, COPY_ONLY;

-- Copy the files to the backup directory of sql2. Add MOVE if its data directories differ.
-- On sql2:
RESTORE DATABASE [app] FROM DISK = N'witnessd-app.bak' WITH NORECOVERY;
RESTORE LOG [app] FROM DISK = N'witnessd-app.trn' WITH NORECOVERY;
ALTER DATABASE [app] SET PARTNER = N'TCP://sql1:5022';
-- On sql1:
ALTER DATABASE [app] SET PARTNER = N'TCP://sql2:5022';
