import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;

/** A client for test/e2e/drivers; see process.go. Its argument is a JDBC URL. */
public class Client {
    public static void main(String[] args) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        Connection connection = null;
        int queryTimeout = 0;
        for (String line; (line = input.readLine()) != null; ) {
            try {
                if (connection == null) {
                    connection = DriverManager.getConnection(args[0], "app", "");
                }
                if (line.equals("raise timeout")) {
                    connection.setNetworkTimeout(Runnable::run, 60_000);
                    System.out.println("ok");
                    continue;
                }
                if (line.equals("set query timeout")) {
                    queryTimeout = 1;
                    System.out.println("ok");
                    continue;
                }
                Statement statement = connection.createStatement();
                statement.setQueryTimeout(queryTimeout);
                boolean hasRow = statement.execute(line) && statement.getResultSet().next();
                System.out.println("ok " + (hasRow ? statement.getResultSet().getString(1) : ""));
            } catch (SQLException e) {
                connection = null;
                System.out.println("error " + e.toString().replace('\n', ' '));
            }
        }
    }
}
