-- Enable availability groups. This restarts the instance.
-- On sql2, as root:
--   /opt/mssql/bin/mssql-conf set hadr.hadrenabled 1
--   systemctl restart mssql-server.service
-- On sql3, as root:
--   /opt/mssql/bin/mssql-conf set hadr.hadrenabled 1
--   systemctl restart mssql-server.service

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
-- On sql3:
CREATE MASTER KEY ENCRYPTION BY PASSWORD = <password>;
CREATE CERTIFICATE [endpoint_sql3] WITH SUBJECT = 'Database mirroring endpoint', START_DATE = '20200101',
  EXPIRY_DATE = '20991231';
CREATE ENDPOINT [Mirroring] STATE = STARTED AS TCP (LISTENER_PORT = 5022)
  FOR DATABASE_MIRRORING (AUTHENTICATION = CERTIFICATE [endpoint_sql3], ENCRYPTION = REQUIRED ALGORITHM AES,
  ROLE = WITNESS);
SELECT CONVERT(nvarchar(max), CERTENCODED(CERT_ID(N'endpoint_sql3')), 1) AS encoded;

-- Let the instances connect to each other. Fill in the values from above, without quotes.
-- On sql1:
CREATE LOGIN [endpoint_sql2] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql2') IS NULL CREATE USER [endpoint_sql2] FOR LOGIN [endpoint_sql2];
CREATE CERTIFICATE [endpoint_sql2] AUTHORIZATION [endpoint_sql2] FROM BINARY = <certificate of sql2>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql2];
CREATE LOGIN [endpoint_sql3] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql3') IS NULL CREATE USER [endpoint_sql3] FOR LOGIN [endpoint_sql3];
CREATE CERTIFICATE [endpoint_sql3] AUTHORIZATION [endpoint_sql3] FROM BINARY = <certificate of sql3>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql3];
-- On sql2:
CREATE LOGIN [endpoint_sql1] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql1') IS NULL CREATE USER [endpoint_sql1] FOR LOGIN [endpoint_sql1];
CREATE CERTIFICATE [endpoint_sql1] AUTHORIZATION [endpoint_sql1] FROM BINARY = <certificate of sql1>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql1];
CREATE LOGIN [endpoint_sql3] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql3') IS NULL CREATE USER [endpoint_sql3] FOR LOGIN [endpoint_sql3];
CREATE CERTIFICATE [endpoint_sql3] AUTHORIZATION [endpoint_sql3] FROM BINARY = <certificate of sql3>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql3];
-- On sql3:
CREATE LOGIN [endpoint_sql1] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql1') IS NULL CREATE USER [endpoint_sql1] FOR LOGIN [endpoint_sql1];
CREATE CERTIFICATE [endpoint_sql1] AUTHORIZATION [endpoint_sql1] FROM BINARY = <certificate of sql1>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql1];
CREATE LOGIN [endpoint_sql2] WITH PASSWORD = <password>;
IF USER_ID(N'endpoint_sql2') IS NULL CREATE USER [endpoint_sql2] FOR LOGIN [endpoint_sql2];
CREATE CERTIFICATE [endpoint_sql2] AUTHORIZATION [endpoint_sql2] FROM BINARY = <certificate of sql2>;
GRANT CONNECT ON ENDPOINT::[Mirroring] TO [endpoint_sql2];

-- Create the group and join the other replicas. Automatic seeding copies the data.
-- On sql1:
ALTER DATABASE [app] SET RECOVERY FULL;
BACKUP DATABASE [app] TO DISK = N'witnessd-app.bak' WITH FORMAT;
CREATE AVAILABILITY GROUP [ag1] WITH (CLUSTER_TYPE = EXTERNAL, DB_FAILOVER = ON, WRITE_LEASE_VALIDITY = 30)
  FOR DATABASE [app] REPLICA ON N'sql1' WITH (ENDPOINT_URL = N'TCP://sql1:5022',
  AVAILABILITY_MODE = SYNCHRONOUS_COMMIT, FAILOVER_MODE = EXTERNAL, SEEDING_MODE = AUTOMATIC),
  N'sql2' WITH (ENDPOINT_URL = N'TCP://sql2:5022', AVAILABILITY_MODE = SYNCHRONOUS_COMMIT, FAILOVER_MODE = EXTERNAL,
  SEEDING_MODE = AUTOMATIC), N'sql3' WITH (ENDPOINT_URL = N'TCP://sql3:5022',
  AVAILABILITY_MODE = CONFIGURATION_ONLY);
-- On sql2:
ALTER AVAILABILITY GROUP [ag1] JOIN WITH (CLUSTER_TYPE = EXTERNAL);
ALTER AVAILABILITY GROUP [ag1] GRANT CREATE ANY DATABASE;
-- On sql3:
ALTER AVAILABILITY GROUP [ag1] JOIN WITH (CLUSTER_TYPE = EXTERNAL);
