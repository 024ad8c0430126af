/** The claims of a JWT, unverified; none if it is something else. */
export function claimsOf(token: string | null): Record<string, unknown> {
  try {
    return { ...(JSON.parse(atob((token?.split('.')[1] ?? '').replace(/-/g, '+').replace(/_/g, '/'))) as object) };
  } catch {
    return {};
  }
}
