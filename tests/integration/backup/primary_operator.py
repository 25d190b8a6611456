"""An operator whose only memory is the status. It promotes db-1 as soon as it sees a Database without a primary."""

from contextlib import suppress

from steersman import ApiError, Client

DATABASE = "example.com/v1/Database"

if __name__ == "__main__":
    with Client.connect() as client:
        for event in client.watch(DATABASE):
            metadata = event.object["metadata"]
            if event.type == "DELETED" or "deletionTimestamp" in metadata:
                continue
            status = {"observedGeneration": metadata["generation"]}
            if "primary" not in event.object.get("status", {}):
                status["primary"] = "db-1"
            with suppress(ApiError):
                client.patch(
                    DATABASE, metadata["name"], {"status": status}, metadata["namespace"], subresource="status"
                )
